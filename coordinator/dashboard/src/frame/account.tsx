// Menu that names the person who is signed in, and signs out. It also opens the dialog for browsers and e-mail.

import { useContext, useState } from "preact/hooks";
import { signOut, useSession } from "../state/session";
import { Installation, findOnlyOwner } from "../state/settings";
import { Icon } from "../parts/icon";
import { lazy } from "../parts/lazy";
import { Menu } from "../parts/menu";

const OwnSignInDialog = lazy(async () => (await import("./own-sign-in")).OwnSignInDialog);
const SignOutDialog = lazy(async () => (await import("./sign-out")).SignOutDialog);

export function Account() {
  const session = useSession();
  const [hasFailed, setFailed] = useState(false);
  const [isOpen, setOpen] = useState(false);
  const [onlyOwner, setOnlyOwner] = useState<{ email: string }>();
  const settings = useContext(Installation);
  const email = settings?.email ?? null;
  if (session?.state !== "signed_in") return null;

  async function leave(): Promise<void> {
    const owner = settings?.ownerOf.includes("*") === false ? undefined : await findOnlyOwner();
    if (owner) setOnlyOwner(owner);
    else setFailed(!(await signOut()));
  }

  return (
    <>
      <Menu id="account" label="Account" summary={<Icon name="account" />}>
        <span class="muted account-name">
          {session.name === null ? (
            "Signed in with a token"
          ) : (
            <>
              Signed in as <bdi>{session.name}</bdi>
            </>
          )}
        </span>
        {email !== null && (
          <button type="button" data-closes onClick={() => setOpen(true)}>
            Browsers and e-mail …
          </button>
        )}
        {session.method !== "proxy" && (
          <button type="button" onClick={leave}>
            Sign out
          </button>
        )}
        <span class="form-error" role="status">
          {hasFailed ? "No answer. Try again." : ""}
        </span>
      </Menu>
      {isOpen && email !== null && <OwnSignInDialog email={email} onClose={() => setOpen(false)} />}
      {onlyOwner && <SignOutDialog {...onlyOwner} onClose={() => setOnlyOwner(undefined)} />}
    </>
  );
}
