// Forms that give a person a role, or a link to sign in.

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

/** A person who has joined keeps all browsers, and needs no link. */
export function RightsForm({ site, owned, person, onClose }: Props) {
  const [role, setRole] = useState(person?.role ?? "viewer");
  const [sites, setSites] = useState<string[]>(person?.sites ?? [site]);
  const [secret, setSecret] = useState<string>();
  const hasAll = sites.includes("*");

  async function save(fields: FormData): Promise<void> {
    const rights = { name: fieldText(fields, "name"), role, sites, ...(person && { id: person.id }) };
    const reply = await postRecord("people", person?.hasJoined ? { ...rights, link: false } : rights);
    if (reply.secret === undefined) onClose();
    else setSecret(reply.secret);
  }

  if (secret !== undefined) return <MadeLink secret={secret} onClose={onClose} />;
  return (
    <ChangeForm action={person?.hasJoined ? "Save" : "Make link"} isDisabled={sites.length === 0} onSubmit={save}>
      {person && (
        <p class="muted">
          {person.hasJoined
            ? "The change applies at once, and the person stays signed in."
            : "The person has not joined yet, and needs the new link."}
          {person.role === "owner" &&
            " On a site that the person no longer owns, their tokens and mails are suspended."}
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

export function NewLinkForm({ person, onClose }: { person: OwnerRecord<"person">; onClose: () => void }) {
  const [secret, setSecret] = useState<string>();
  const { id, name, role, sites } = person;

  async function make(): Promise<void> {
    setSecret((await postRecord("people", { id, name: name || "Owner", role, sites })).secret);
  }

  if (secret !== undefined) return <MadeLink secret={secret} onClose={onClose} />;
  return (
    <ChangeForm action="Make link" onSubmit={make}>
      <p>
        {person.isCaller
          ? "The link signs you in on another browser."
          : "Using the link signs out the person’s other browsers, and deletes the person’s e-mail address."}
      </p>
    </ChangeForm>
  );
}

function MadeLink({ secret, onClose }: { secret: string; onClose: () => void }) {
  return (
    <Made onClose={onClose}>
      <CopyField label="Link" value={`${SERVER}#join=${secret}`} />
      <p class="muted">Copy it now: it is shown only once. It signs in one browser, and expires in a week.</p>
    </Made>
  );
}
