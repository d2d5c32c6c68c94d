// Menu that names the person who is signed in, and signs out.

import { useState } from "preact/hooks";
import { signOut, useSession } from "../state/session";
import { Menu } from "../parts/menu";

export function Account() {
  const session = useSession();
  const [hasFailed, setFailed] = useState(false);
  if (session?.state !== "signed_in") return null;
  const icon = (
    <svg
      viewBox="0 0 20 20"
      fill="none"
      stroke="currentColor"
      stroke-width="1.6"
      stroke-linecap="round"
      aria-hidden="true"
    >
      <circle cx="10" cy="6.5" r="3.2" />
      <path d="M3.5 17a6.6 6.6 0 0 1 13 0" />
    </svg>
  );
  return (
    <Menu id="account" label="Account" summary={icon}>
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
