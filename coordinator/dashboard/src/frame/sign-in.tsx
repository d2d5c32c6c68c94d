// Page for signing in, with a text for each problem.

import { useEffect, useState } from "preact/hooks";
import { useTheme } from "../state/hooks";
import { type SignedOut, askForMailedLink, providerLink, signIn, useOffersMailedLinks } from "../state/session";
import { EmailField } from "./email-field";
import { Logo } from "./header";

const ASK = "the person who looks after Tidemark";

const PROBLEMS = new Map([
  ["signed_out", "You are signed out."],
  ["ended_session", "Your session has ended. Sign in again to continue where you were."],
  [
    "unconfirmed_session",
    "Tidemark cannot check your session at the moment. This page continues by itself, or you can sign in again.",
  ],
  ["unknown_token", "This token is not known here. Check that you copied all of it: it begins with tmk_."],
  ["revoked_token", `Your token was revoked. Ask ${ASK} for a new one.`],
  ["expired_token", `Your token has expired. Ask ${ASK} for a new one.`],
  ["token_without_numbers", `This token is meant for a program, and shows no numbers. Ask ${ASK} for one of your own.`],
  ["no_group", `Your account has no access to any site yet. Ask ${ASK} to add you to a group that has.`],
  ["expired_attempt", "Signing in took too long, or your browser blocks cookies for this site. Please try again."],
  [
    "provider_refused",
    `Signing in was cancelled, or your company does not allow it for your account. Try again, or ask ${ASK}.`,
  ],
  ["provider_unreachable", "Your company's sign-in does not answer at the moment. Try again in a minute."],
  [
    "provider_error",
    `Signing in with your company account did not work. If it happens again, tell ${ASK}: its log has the reason.`,
  ],
  ["ended_access", "Your access has ended. If you still need it, ask an owner for a new link."],
  ["ended_invitation", "This link has expired or was used. Ask an owner for a new one."],
  ["invalid_email", "This is not an e-mail address. Give one like ann@example.com, or leave the field empty."],
  ["no_sign_in", "This Tidemark has no sign-in, so it needs no invitation."],
  ["no_cookie", "Your browser did not keep you signed in. Allow cookies for this site, and try again."],
  ["unreachable", "Tidemark does not answer at the moment. Try again in a minute."],
]);

export function problemText(problem: string): string {
  return PROBLEMS.get(problem) ?? "Signing in did not work. Please try again.";
}

export function SignIn({ session }: { session: SignedOut }) {
  const { signInUrl } = session;
  // The token of a session was known once: its person has been removed.
  const [problem, setProblem] = useState(session.problem === "unknown_token" ? "ended_access" : session.problem);
  const [token, setToken] = useState("");
  const offersLinks = useOffersMailedLinks();
  useTheme();
  useEffect(() => {
    document.title = "Sign in · Tidemark";
  }, []);
  const enter = async (event: Event) => {
    event.preventDefault();
    setProblem((await signIn(token)) ?? null);
  };
  const form = (
    <form onSubmit={enter}>
      <label for="token">Token</label>
      <input
        id="token"
        class="field"
        type="password"
        autocomplete="current-password"
        required
        value={token}
        onInput={(event) => setToken(event.currentTarget.value)}
      />
      <p class="muted">
        A token is a long password that begins with tmk_. You get it from {ASK}. This browser then stays signed in until
        you sign out.
      </p>
      <button type="submit" class="button">
        Sign in
      </button>
    </form>
  );
  const isOtherAccount = problem === "no_group";
  return (
    <main class="panel sign-in" data-testid="sign-in">
      <h1 class="brand">
        <Logo /> Sign in to Tidemark
      </h1>
      {problem !== null && (
        <p class="band" data-kind={problem === "signed_out" ? "note" : "partial"} role="alert">
          {problemText(problem)}
        </p>
      )}
      {signInUrl === null ? (
        form
      ) : (
        <>
          <a class="button" href={providerLink(signInUrl, isOtherAccount ? "login" : undefined)}>
            {isOtherAccount ? "Sign in again, or with another account" : "Sign in with your company account"}
          </a>
          <details open={session.problem?.includes("token") === true}>
            <summary class="muted">Use a token instead</summary>
            {form}
          </details>
        </>
      )}
      {offersLinks && <MailedLinkForm />}
      <p class="muted">
        {offersLinks ? "No mail? Ask an owner for a link" : "Did you join by a link? Ask an owner for a new one"}, or
        run <code>tidemark owner</code> on the server.
      </p>
    </main>
  );
}

function MailedLinkForm() {
  const [email, setEmail] = useState("");
  const [isTaken, setTaken] = useState<boolean>();

  async function ask(event: Event): Promise<void> {
    event.preventDefault();
    setTaken(undefined);
    setTaken(await askForMailedLink(email));
  }

  return (
    <form onSubmit={ask}>
      <EmailField required value={email} onInput={(event) => setEmail(event.currentTarget.value)} />
      <p class={isTaken === undefined ? "muted" : "band"} data-kind={isTaken ? "note" : "partial"} role="status">
        {isTaken === undefined && "Did you join by a link, and give your address? Then you can get a new link by mail."}
        {isTaken === true &&
          "If this address belongs to a person here, a link is on its way. It works for an hour. Wait five minutes before you ask again."}
        {isTaken === false && problemText("unreachable")}
      </p>
      <button type="submit" class="button">
        Send me a link
      </button>
    </form>
  );
}
