// Section with the people who can sign in.

import { seconds } from "../../answers/answer";
import { type MadeRecord, type OwnerRecord, deleteRecord, resumeRecord } from "../../live/settings";
import { ChangeForm } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { listFixed, listRecords } from "../../state/records";
import { capital, counted, dateAndTime } from "../../text/format";
import { NewLinkForm, RightsForm } from "./invitation";
import { FixedRows, Head, Row, type SectionProps, Suspended, siteNames } from "./section";

export function People({ site, sites, settings }: SectionProps) {
  const owned = settings.ownerOf.includes("*") ? ["*", ...sites] : settings.ownerOf;
  return (
    <>
      <Head about="People sign in with a link, and need no password.">
        <Opener label="Invite a person" class="button">
          {(close) => <RightsForm site={site} owned={owned} onClose={close} />}
        </Opener>
      </Head>
      {listRecords(settings, "person").map((person) => {
        const name = person.name || "New owner";
        return (
          <Row
            key={person.id}
            name={person.isCaller ? `${name} (you)` : name}
            details={[`${capital(person.role)} of ${siteNames(person.sites)}`, invitationState(person)]}
          >
            <Suspended record={person} subject={name} />
            {person.canChange && !person.isSuspended && (
              <>
                <Opener label="Change" title={`Change ${name}`}>
                  {(close) => <RightsForm site={site} owned={owned} person={person} onClose={close} />}
                </Opener>
                <Opener label="New link" title={`New link for ${name}`}>
                  {(close) => <NewLinkForm person={person} onClose={close} />}
                </Opener>
              </>
            )}
            {person.canChange && !person.isCaller && (
              <Opener label="Remove" title={`Remove ${name}`}>
                {(close) => <RemovalForm person={person} onClose={close} />}
              </Opener>
            )}
          </Row>
        );
      })}
      <FixedRows values={listFixed(settings, "group")} />
    </>
  );
}

function RemovalForm({ person, onClose }: { person: OwnerRecord<"person">; onClose: () => void }) {
  async function remove(fields: FormData): Promise<void> {
    // Taking a record over comes first, so that it works without a pause.
    for (const id of fields.getAll("keep")) await resumeRecord(String(id));
    await deleteRecord(person.id);
  }

  return (
    <ChangeForm action="Remove" isDestructive onSubmit={remove} onClose={onClose}>
      <p>This ends the person’s sessions, and the shared links that the person has made.</p>
      {person.receives > 0 && (
        <p>
          The person’s address is taken out of {counted(person.receives, "mails")}. A mail without another receiver is
          removed.
        </p>
      )}
      {person.made.length > 0 && (
        <fieldset>
          <legend>The person has made these. They are suspended, unless you keep them as your own.</legend>
          {person.made.map((record) => (
            <label key={record.id}>
              <input type="checkbox" name="keep" value={record.id} />
              <span>
                Keep <MadeName record={record} /> <span class="muted">{siteNames(record.sites)}</span>
              </span>
            </label>
          ))}
        </fieldset>
      )}
      {person.made.some(({ kind }) => kind === "token") && (
        <p class="muted">
          A suspended token sends no events, and shows no list. The person may still have a copy of a token that you
          keep.
        </p>
      )}
    </ChangeForm>
  );
}

function MadeName({ record }: { record: MadeRecord }) {
  return record.kind === "token" ? (
    <>
      the {record.question ? "most read list" : "token"} “<bdi>{record.name}</bdi>”
    </>
  ) : (
    <>
      the {record.interval} mail to <bdi>{record.to.join(", ")}</bdi>
    </>
  );
}

function invitationState({ hasJoined, invitedUntil }: OwnerRecord<"person">): string {
  const link = invitedUntil && `the link works until ${dateAndTime(seconds(invitedUntil))}`;
  return hasJoined ? (link ?? "") : `has not joined, ${link ?? "and the link has expired"}`;
}
