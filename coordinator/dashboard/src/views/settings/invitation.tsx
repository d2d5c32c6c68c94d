// Form that gives a person a role and a link to join.

import { useState } from "preact/hooks";
import { SERVER } from "../../live";
import { type OwnerRecord, type Role, postRecord } from "../../live/settings";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "../../parts/changes/form";
import { CopyField } from "../../parts/copy-field";
import { Field } from "../../parts/field";
import { capital } from "../../text/format";
import { Made } from "./section";

const ROLES: [role: Role, rights: string][] = [
  ["viewer", "reads all numbers, and changes nothing"],
  ["editor", "also sets goals, writes notes and shares links"],
  ["owner", "also changes settings, and sees single events"],
];

interface Props {
  site: string;
  /** Sites that the caller can grant. */
  owned: string[];
  /** Undefined for a new person. */
  person?: OwnerRecord<"person">;
  onClose: () => void;
}

export function InvitationForm({ site, owned, person, onClose }: Props) {
  const [role, setRole] = useState(person?.role ?? "viewer");
  const [sites, setSites] = useState<string[]>(person?.sites ?? [site]);
  const [secret, setSecret] = useState<string>();
  const hasAll = sites.includes("*");

  async function invite(fields: FormData): Promise<void> {
    const name = fieldText(fields, "name");
    setSecret((await postRecord("people", { name, role, sites, ...(person && { id: person.id }) })).secret);
  }

  if (secret !== undefined)
    return (
      <Made onClose={onClose}>
        <CopyField label="Link" value={`${SERVER}#join=${secret}`} />
        <p class="muted">Copy it now: it is shown only once. It signs in one browser, and expires in a week.</p>
      </Made>
    );
  return (
    <ChangeForm action="Make link" isDisabled={sites.length === 0} onSubmit={invite}>
      {person && (
        <p class="muted">
          {person.isCaller
            ? "The link signs you in on another browser."
            : "Using the link signs out the person’s other browsers, and deletes the person’s e-mail address. A new role or new sites apply at once."}
        </p>
      )}
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} defaultValue={person?.name} />
      <fieldset disabled={person?.isCaller}>
        <legend>Role</legend>
        {ROLES.map(([name, rights]) => (
          <label key={name}>
            <input type="radio" name="role" checked={name === role} onChange={() => setRole(name)} />
            <span>
              {capital(name)} <span class="muted">{rights}</span>
            </span>
          </label>
        ))}
      </fieldset>
      <fieldset disabled={person?.isCaller}>
        <legend>Sites</legend>
        {[...new Set([...owned, ...(person?.sites ?? [site])])].map((name) => (
          <label key={name}>
            <input
              type="checkbox"
              checked={hasAll || sites.includes(name)}
              disabled={hasAll && name !== "*"}
              onChange={() =>
                setSites(sites.includes(name) ? sites.filter((other) => other !== name) : [...sites, name])
              }
            />
            {name === "*" ? "All sites, also later ones" : name}
          </label>
        ))}
      </fieldset>
    </ChangeForm>
  );
}
