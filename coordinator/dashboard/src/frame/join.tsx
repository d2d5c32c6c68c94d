// Page of an invitation. Only a click uses the link up, because scanners of mail open links.

import { useEffect, useState } from "preact/hooks";
import { MAX_CHARACTERS } from "../parts/changes/form";
import { useTheme } from "../state/hooks";
import { fetchSession, join, leaveInvitation, previewInvitation } from "../state/session";
import { findOnlyOwner } from "../state/settings";
import { EmailField } from "./email-field";
import { Logo } from "./header";
import { problemText } from "./sign-in";
import { OnlyOwner } from "./sign-out";

/** Effect of joining in a browser that is signed in. */
interface Switch {
  from: string;
  to: string;
  onlyOwner: { email: string } | undefined;
}

/** Returns undefined if the browser is not signed in, or else the switch or the name of a problem. */
async function findSwitch(secret: string): Promise<Switch | string | undefined> {
  const session = await fetchSession();
  if (session?.state !== "signed_in") return undefined;
  const [invited, onlyOwner] = await Promise.all([previewInvitation(secret), findOnlyOwner()]);
  if (invited === "ended_invitation") return invited;
  const to = typeof invited === "string" ? "the invited person" : `${invited.name || "a new person"} (${invited.role})`;
  return { from: session.name ?? "the holder of a token", to, onlyOwner };
}

export function Join({ secret }: { secret: string }) {
  const [name, setName] = useState("");
  const [email, setEmail] = useState("");
  const [problem, setProblem] = useState<string>();
  const [change, setChange] = useState<Switch>();
  const [isBusy, setBusy] = useState(true);
  useTheme();
  useEffect(() => {
    document.title = "Join · Tidemark";
    void findSwitch(secret).then((found) => {
      if (typeof found === "string") setProblem(found);
      else setChange(found);
      setBusy(false);
    });
  }, []);

  async function enter(event: Event): Promise<void> {
    event.preventDefault();
    setBusy(true);
    const problem = await join(secret, name, email);
    setProblem(problem);
    // Without a problem, the page is reloading.
    setBusy(problem === undefined);
  }

  return (
    <main class="panel sign-in" data-testid="join">
      <h1 class="brand">
        <Logo /> Welcome to Tidemark
      </h1>
      {problem !== undefined && (
        <p class="band" data-kind="partial" role="alert">
          {problemText(problem)}
        </p>
      )}
      {problem === "ended_invitation" ? (
        <button type="button" class="button" onClick={leaveInvitation}>
          Open the dashboard
        </button>
      ) : (
        <>
          {change && (
            <>
              <div class="band" data-kind="partial" role="alert">
                <p>
                  This browser is signed in as{" "}
                  <b>
                    <bdi>{change.from}</bdi>
                  </b>
                  . Joining signs that person out, and uses up the link of{" "}
                  <b>
                    <bdi>{change.to}</bdi>
                  </b>
                  .
                </p>
                {change.onlyOwner && <OnlyOwner {...change.onlyOwner} />}
              </div>
              <button type="button" class="button" onClick={leaveInvitation}>
                Stay signed in
              </button>
            </>
          )}
          <p>This link works once. It signs in this browser, without a password.</p>
          <form onSubmit={enter}>
            <label for="name">Your name</label>
            <input
              id="name"
              class="field"
              autocomplete="name"
              maxLength={MAX_CHARACTERS}
              value={name}
              onInput={(event) => setName(event.currentTarget.value)}
            />
            <p class="muted">Leave it empty if a colleague has invited you, or if you have joined before.</p>
            <EmailField note="(optional)" value={email} onInput={(event) => setEmail(event.currentTarget.value)} />
            <p class="muted">If this Tidemark sends mails, you can ask for a new link to this address.</p>
            <button type="submit" class={change ? "quiet-button" : "button"} disabled={isBusy}>
              {change ? "Sign out and join" : "Join"}
            </button>
          </form>
        </>
      )}
    </main>
  );
}
