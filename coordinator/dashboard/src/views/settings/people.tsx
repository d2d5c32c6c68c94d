// Section with the people who can sign in.

import { seconds } from "../../answers/answer";
import type { OwnerRecord } from "../../live/settings";
import { Opener } from "../../parts/changes/opener";
import { listFixed, listRecords } from "../../state/records";
import { capital, dateAndTime } from "../../text/format";
import { InvitationForm } from "./invitation";
import { Delete, FixedRows, Head, Row, type SectionProps, Suspended, siteNames } from "./section";

export function People({ site, sites, settings }: SectionProps) {
  const owned = settings.ownerOf.includes("*") ? ["*", ...sites] : settings.ownerOf;
  return (
    <>
      <Head about="People sign in with a link, and need no password.">
        <Opener label="Invite a person" class="button">
          {(close) => <InvitationForm site={site} owned={owned} onClose={close} />}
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
              <Opener label="New link" title={`New link for ${name}`}>
                {(close) => <InvitationForm site={site} owned={owned} person={person} onClose={close} />}
              </Opener>
            )}
            {!person.isCaller && (
              <Delete record={person} action="Remove" subject={name}>
                This ends the person’s sessions, and the shared links that the person has made.
              </Delete>
            )}
          </Row>
        );
      })}
      <FixedRows values={listFixed(settings, "group")} />
    </>
  );
}

function invitationState({ hasJoined, invitedUntil }: OwnerRecord<"person">): string {
  const link = invitedUntil && `the link works until ${dateAndTime(seconds(invitedUntil))}`;
  return hasJoined ? (link ?? "") : `has not joined, ${link ?? "and the link has expired"}`;
}
