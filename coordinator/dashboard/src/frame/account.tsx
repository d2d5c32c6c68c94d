// Menu that names the person who is signed in, and signs out.

import { useState } from "preact/hooks";
import { signOut, useSession } from "../state/session";
import { Icon } from "../parts/icon";
import { Menu } from "../parts/menu";

export function Account() {
  const session = useSession();
  const [hasFailed, setFailed] = useState(false);
  if (session?.state !== "signed_in") return null;
  return (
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
      {session.method !== "proxy" && (
        <button type="button" onClick={async () => setFailed(!(await signOut()))}>
          Sign out
        </button>
      )}
      <span class="form-error" role="status">
        {hasFailed ? "No answer. Try again." : ""}
      </span>
    </Menu>
  );
}
