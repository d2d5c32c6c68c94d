// Parts of all sections of the Settings view: the head, and the rows of the list.

import type { ComponentChildren } from "preact";
import { seconds } from "../../answers/answer";
import { type FixedSetting, type OwnerRecord, type Settings, deleteRecord, resumeRecord } from "../../live/settings";
import { ChangeForm } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import type { ViewProps } from "../../parts/problems";
import type { Schema } from "../../state/schema";
import { dateAndTime } from "../../text/format";

export interface SectionProps extends Pick<ViewProps, "address" | "sites" | "navigate"> {
  site: string;
  settings: Settings;
  schema: Schema | undefined;
}

export function Head({ about, children }: { about: string; children?: ComponentChildren }) {
  return (
    <div class="setting">
      <p class="setting-text muted">{about}</p>
      {children}
    </div>
  );
}

interface RowProps {
  name: string;
  /** Empty ones are left out. */
  details: (string | false | null | undefined)[];
  children?: ComponentChildren;
}

export function Row({ name, details, children }: RowProps) {
  return (
    <div class="setting" role="group" aria-label={name} data-testid="setting">
      <div class="setting-text">
        <bdi>{name}</bdi>
        <div class="muted">{details.filter(Boolean).join(" · ")}</div>
      </div>
      {children}
    </div>
  );
}

export function FixedRows({ values }: { values: FixedSetting[] }) {
  return (
    <>
      {values.map(({ text, sites }) => (
        <Row key={text + sites} name={text} details={[siteNames(sites), "fixed by a file or flag"]} />
      ))}
    </>
  );
}

interface DeleteProps {
  record: OwnerRecord;
  action: "Remove" | "Revoke" | "Undo" | "Restore";
  subject: string;
  /** Effect of the deletion. */
  children: ComponentChildren;
}

/** Button that deletes a record after a question. */
export function Delete({ record, action, subject, children }: DeleteProps) {
  if (!record.canChange) return null;
  return (
    <Opener label={action} title={`${action} ${subject}`}>
      {(close) => (
        <ChangeForm
          action={action}
          isDestructive={action === "Remove" || action === "Revoke"}
          onSubmit={() => deleteRecord(record.id)}
          onClose={close}
        >
          <p>{children}</p>
        </ChangeForm>
      )}
    </Opener>
  );
}

/** Mark of a record that a restore or the removal of its author has suspended, with the button that resumes it. */
export function Suspended({ record, subject }: Pick<DeleteProps, "record" | "subject">) {
  if (!record.isSuspended) return null;
  return (
    <>
      <strong>Suspended</strong>
      {record.canChange && (
        <Opener label="Resume" title={`Resume ${subject}`}>
          {(close) => (
            <ChangeForm action="Resume" onSubmit={() => resumeRecord(record.id)} onClose={close}>
              <p>
                {record.kind === "person"
                  ? "This person comes from a restored backup, and may have been removed since. Resume only if the person should still have access, and then make a new link."
                  : "This was suspended because its author was removed, or because it comes from a restored backup. Resume it only if it should still work. You become its author."}
              </p>
            </ChangeForm>
          )}
        </Opener>
      )}
    </>
  );
}

/** Content of a dialog after its form has made a secret. */
export function Made({ onClose, children }: { onClose: () => void; children: ComponentChildren }) {
  return (
    <div class="change-form">
      {children}
      <div class="form-end">
        <button type="button" class="quiet-button" onClick={onClose}>
          Done
        </button>
      </div>
    </div>
  );
}

export function signature({ author, created }: OwnerRecord): string {
  return `by ${author}, ${dateAndTime(seconds(created))}`;
}

export function siteNames(sites: string[]): string {
  return sites.includes("*") ? "all sites" : sites.join(", ");
}
