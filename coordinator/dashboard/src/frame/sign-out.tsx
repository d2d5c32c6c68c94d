// Question before the only owner signs out, because no colleague could invite that person again.

import { ChangeForm } from "../parts/changes/form";
import { Dialog } from "../parts/dialog";
import { signOut, useOffersMailedLinks } from "../state/session";

export function SignOutDialog({ email, onClose }: { email: string; onClose: () => void }) {
  async function leave(): Promise<void> {
    if (!(await signOut())) throw new Error("the server does not answer: try again");
  }

  return (
    <Dialog id="change-dialog" title="Sign out" onClose={onClose}>
      <ChangeForm action="Sign out" isDestructive onSubmit={leave} onClose={onClose}>
        <OnlyOwner email={email} />
        <p class="muted">To keep a way in, first sign in another browser under “Browsers and e-mail”.</p>
      </ChangeForm>
    </Dialog>
  );
}

export function OnlyOwner({ email }: { email: string }) {
  const offersLinks = useOffersMailedLinks();
  return (
    <p>
      You are the only owner of all sites. To sign in again, you need another browser that is signed in,{" "}
      {offersLinks && email !== "" && `a link by mail to ${email}, `}or the command <code>tidemark owner</code> on the
      server.
    </p>
  );
}
