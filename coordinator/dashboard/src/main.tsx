// Entry point of the dashboard.

import { options, render } from "preact";
import { App } from "./app";
import { IS_SHARED_PAGE } from "./live/token";
import { lazy } from "./parts/lazy";
import { cleanElement } from "./text/shown-text";
import { followSession, takeInvitation, useSession } from "./state/session";
import "./style/base.css";
import "./style/shell.css";
import "./style/views.css";

const Join = lazy(async () => (await import("./frame/join")).Join);
const SignIn = lazy(async () => (await import("./frame/sign-in")).SignIn);

/**
 * The views do not wait for the state of the session, because most people are signed in. Those of a shared link need
 * its site and filter.
 */
function Page() {
  const session = useSession();
  if (IS_SHARED_PAGE && session === undefined)
    return (
      <main class="page">
        <p class="pending" role="status">
          Loading …
        </p>
      </main>
    );
  return session?.state === "signed_out" ? <SignIn session={session} /> : <App />;
}

options.vnode = cleanElement;
const invitation = takeInvitation();
// An old session could lead away from the invitation, to the company's sign-in.
if (invitation === undefined) followSession();
// A link that is pasted into an open dashboard loads no page.
addEventListener("hashchange", () => location.hash.startsWith("#join=") && location.reload());
const root = document.getElementById("app");
if (root) render(invitation === undefined ? <Page /> : <Join secret={invitation} />, root);
