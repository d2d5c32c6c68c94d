// Page of an invitation. Only a click uses the link up, because scanners of mail open links.

import { useEffect, useState } from "preact/hooks";
import { MAX_CHARACTERS } from "../parts/changes/form";
import { useTheme } from "../state/hooks";
import { join } from "../state/session";
import { Logo } from "./header";
import { problemText } from "./sign-in";

export function Join({ secret }: { secret: string }) {
  const [name, setName] = useState("");
  const [email, setEmail] = useState("");
  const [problem, setProblem] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  useTheme();
  useEffect(() => {
    document.title = "Join · Tidemark";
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
        <a class="button" href=".">
          Open the dashboard
        </a>
      ) : (
        <>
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
            <label for="email">Your e-mail address (optional)</label>
            <input
              id="email"
              class="field"
              inputMode="email"
              autocomplete="email"
              autocapitalize="off"
              value={email}
              onInput={(event) => setEmail(event.currentTarget.value)}
            />
            <p class="muted">If this Tidemark sends mails, you can ask for a new link to this address.</p>
            <button type="submit" class="button" disabled={isBusy}>
              Join
            </button>
          </form>
        </>
      )}
    </main>
  );
}
