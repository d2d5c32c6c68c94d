// Dialog in which an invited person adds a browser, and sets the address for links by mail.

import { useState } from "preact/hooks";
import { SERVER } from "../live";
import { changeOwnRecord } from "../live/settings";
import { ChangeForm, fieldText } from "../parts/changes/form";
import { CopyField } from "../parts/copy-field";
import { Dialog } from "../parts/dialog";
import { useOffersMailedLinks } from "../state/session";
import { EmailField } from "./email-field";

export function OwnSignInDialog({ email, onClose }: { email: string; onClose: () => void }) {
  return (
    <Dialog id="change-dialog" title="Browsers and e-mail" onClose={onClose}>
      <OwnLink />
      <OwnAddress email={email} />
    </Dialog>
  );
}

function OwnLink() {
  const [secret, setSecret] = useState<string>();
  if (secret === undefined)
    return (
      <ChangeForm action="Make link" onSubmit={async () => setSecret((await changeOwnRecord({ link: true })).secret)}>
        <p>A link signs you in on another browser, such as your phone. This browser stays signed in.</p>
      </ChangeForm>
    );
  return (
    <div class="change-form">
      <CopyField label="Link" value={`${SERVER}#join=${secret}`} />
      <p class="muted">Open it in the other browser. It signs in as you, works once, and expires in an hour.</p>
    </div>
  );
}

function OwnAddress({ email }: { email: string }) {
  const [typed, setTyped] = useState(email);
  const [outcome, setOutcome] = useState("");
  const offersLinks = useOffersMailedLinks();

  async function save(fields: FormData): Promise<void> {
    const email = fieldText(fields, "email");
    setOutcome("");
    await changeOwnRecord({ email });
    setOutcome(email === "" ? "Your address is deleted." : "Your address is saved.");
  }

  return (
    <ChangeForm action="Save address" onSubmit={save}>
      <EmailField value={typed} onInput={(event) => setTyped(event.currentTarget.value)} />
      <p class="muted">
        If you are signed out, you can ask for a link to this address
        {offersLinks === false && ", once this Tidemark has a mail server"}. Save an empty field to delete the address.{" "}
        <b role="status">{outcome}</b>
      </p>
    </ChangeForm>
  );
}
