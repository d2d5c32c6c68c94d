// Section with the summaries that a site sends by e-mail.

import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { type MailFailure, type OwnerRecord, SettingsError, postRecord } from "../../live/settings";
import { doubtValue } from "../../parts/changes/doubts";
import { ChangeForm, fieldList, fieldText } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { Field } from "../../parts/field";
import { toWhere } from "../../state/address";
import { includesSite, listFixed, listRecords } from "../../state/records";
import { type SavedView, useSavedViews } from "../../state/saved-views";
import { capital } from "../../text/format";
import { parseAuthors } from "../../text/mail-authors";
import { filtersInWords } from "../../text/names";
import { Delete, FixedRows, Head, Row, type SectionProps, Suspended, signature } from "./section";

const INTERVALS = ["daily", "weekly", "monthly"];
const AUTHORS = "Ann Lee <ann@example.com>, Ben Roy <ben@example.com>";

export function Mails({ site, settings }: SectionProps) {
  const servers = listFixed(settings, "mailServer").map((server) => ({ ...server, text: `Sender ${server.text}` }));
  return (
    <>
      <Head about={`A mail sums up the last day, week or month of ${site}.`}>
        <Opener label="Add a mail" class="button">
          {(close) => <MailForm site={site} owned={settings.ownerOf} onClose={close} />}
        </Opener>
      </Head>
      {servers.length === 0 && (
        <p class="band" data-kind="partial">
          No mail is sent yet, because the configuration file has no mail server.
        </p>
      )}
      {listRecords(settings, "mail").map((mail) => (
        <Fragment key={mail.id}>
          <Row name={`${capital(mail.interval)} to ${receivers(mail)}`} details={[...scope(mail), signature(mail)]}>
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

function receivers({ to, authors }: OwnerRecord<"mail">): string {
  return (authors.length > 0 ? authors.map(({ name, to }) => `${name} <${to}>`) : to).join(", ");
}

function scope({ sites, view, authors }: OwnerRecord<"mail">): string[] {
  const part = view && `${sites.length > 1 ? "for" : "only"} ${describe({ ...view, sites })}`;
  return [
    part ?? (sites.length > 1 ? `for ${sites.join(", ")}` : ""),
    authors.length > 0 ? "each gets their own numbers" : "",
  ];
}

/** Has the filters, because an editor can save other ones under the same name. */
function describe({ name, sites, filters }: Omit<SavedView, "id">): string {
  const parts = [sites.length > 1 ? sites.join(", ") : "", filtersInWords(toWhere(filters))];
  return `${name} (${parts.filter(Boolean).join("; ")})`;
}

function Failure({ to, error, isRetried }: MailFailure) {
  return (
    <p class="band" data-kind="partial">
      The last mail has not reached <bdi>{to}</bdi>: <bdi>{error}</bdi>. {isRetried && "It is repeated for a day."}
    </p>
  );
}

function MailForm({ site, owned, onClose }: { site: string; owned: readonly string[]; onClose: () => void }) {
  const { views: readable, problem } = useSavedViews(site);
  const views = readable.filter(({ sites }) => sites.includes(site) && includesSite(owned, sites.join(" ")));
  const [isByAuthor, setByAuthor] = useState(false);

  function chosenSites(fields: FormData): string {
    return views.find(({ id }) => id === fields.get("view"))?.sites.join(" ") ?? site;
  }

  async function findDoubts(fields: FormData) {
    const doubts = [];
    for (const { name } of parseAuthors(fieldText(fields, "authors")) ?? [])
      doubts.push(...(await doubtValue(chosenSites(fields), { field: "authors", typed: name }, "author")));
    return doubts;
  }

  async function add(fields: FormData) {
    const view = fieldText(fields, "view");
    const mail = { site: chosenSites(fields), interval: fieldText(fields, "interval"), ...(view !== "" && { view }) };
    if (!isByAuthor) return postRecord("mails", { ...mail, to: fieldList(fields, "to") });
    const authors = parseAuthors(fieldText(fields, "authors"));
    if (!authors) throw new SettingsError(`needs a name and an address for each: write ${AUTHORS}`, 0, "authors");
    return postRecord("mails", { ...mail, authors });
  }

  return (
    <ChangeForm action="Add mail" findDoubts={findDoubts} onSubmit={add} onClose={onClose}>
      {isByAuthor ? (
        <Field key="authors" label="Authors" name="authors" required placeholder={AUTHORS} />
      ) : (
        <Field label="Send to" name="to" inputMode="email" required placeholder="ann@example.com, ben@example.com" />
      )}
      <fieldset>
        <legend>Numbers</legend>
        <label>
          <input type="radio" name="numbers" checked={!isByAuthor} onChange={() => setByAuthor(false)} />
          The same for all
        </label>
        <label>
          <input type="radio" name="numbers" checked={isByAuthor} onChange={() => setByAuthor(true)} />
          Each author gets their own
        </label>
      </fieldset>
      {problem !== undefined && (
        <p class="band" data-kind="partial" role="alert">
          {problem}
        </p>
      )}
      {views.length > 0 && (
        <fieldset>
          <legend>Saved view</legend>
          {[["", "The whole site"], ...views.map((view) => [view.id, describe(view)])].map(([id, name]) => (
            <label key={id}>
              <input type="radio" name="view" value={id} defaultChecked={id === ""} />
              <bdi>{name}</bdi>
            </label>
          ))}
        </fieldset>
      )}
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
