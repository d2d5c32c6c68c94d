// Entry point of the dashboard.

import { options, render } from "preact";
import { App } from "./app";
import { IS_SHARED_PAGE } from "./live/token";
import { lazy } from "./parts/lazy";
import { cleanElement } from "./text/shown-text";
import { followSession, useSession } from "./state/session";
import "./style/base.css";
import "./style/shell.css";
import "./style/views.css";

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
followSession();
const root = document.getElementById("app");
if (root) render(<Page />, root);
