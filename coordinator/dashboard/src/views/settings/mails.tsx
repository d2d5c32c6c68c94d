// Section with the summaries that a site sends by e-mail.

import { Fragment } from "preact";
import { type MailFailure, postRecord } from "../../live/settings";
import { ChangeForm, fieldList, fieldText } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { Field } from "../../parts/field";
import { listFixed, listRecords } from "../../state/records";
import { capital } from "../../text/format";
import { Delete, FixedRows, Head, Row, type SectionProps, Suspended, signature } from "./section";

const INTERVALS = ["daily", "weekly", "monthly"];

export function Mails({ site, settings }: SectionProps) {
  const servers = listFixed(settings, "mailServer").map((server) => ({ ...server, text: `Sender ${server.text}` }));
  return (
    <>
      <Head about={`A mail sums up the last day, week or month of ${site}.`}>
        <Opener label="Add a mail" class="button">
          {(close) => <MailForm site={site} onClose={close} />}
        </Opener>
      </Head>
      {servers.length === 0 && (
        <p class="band" data-kind="partial">
          No mail is sent yet, because the configuration file has no mail server.
        </p>
      )}
      {listRecords(settings, "mail").map((mail) => (
        <Fragment key={mail.id}>
          <Row name={`${capital(mail.interval)} to ${mail.to.join(", ")}`} details={[signature(mail)]}>
            <Suspended record={mail} subject={`the ${mail.interval} mail`} />
            <Delete record={mail} action="Remove" subject={`the ${mail.interval} mail`}>
              It is no longer sent to {mail.to.join(", ")}.
            </Delete>
          </Row>
          {mail.failures?.map((failure) => (
            <Failure key={failure.to} {...failure} />
          ))}
        </Fragment>
      ))}
      <FixedRows values={[...listFixed(settings, "mail"), ...servers]} />
    </>
  );
}

function Failure({ to, error, isRetried }: MailFailure) {
  return (
    <p class="band" data-kind="partial">
      The last mail has not reached <bdi>{to}</bdi>: <bdi>{error}</bdi>. {isRetried && "It is repeated for a day."}
    </p>
  );
}

function MailForm({ site, onClose }: { site: string; onClose: () => void }) {
  function add(fields: FormData) {
    return postRecord("mails", { site, interval: fieldText(fields, "interval"), to: fieldList(fields, "to") });
  }

  return (
    <ChangeForm action="Add mail" onSubmit={add} onClose={onClose}>
      <Field label="Send to" name="to" inputMode="email" required placeholder="ann@example.com, ben@example.com" />
      <fieldset>
        <legend>Interval</legend>
        {INTERVALS.map((interval) => (
          <label key={interval}>
            <input type="radio" name="interval" value={interval} defaultChecked={interval === "weekly"} />
            {capital(interval)}
          </label>
        ))}
      </fieldset>
    </ChangeForm>
  );
}
