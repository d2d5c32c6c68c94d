// Steps to the first view of a site: the address of the edge, and the tracker's line.
//
// Coordinators do not know the public addresses of edges. The page looks for one at the path of docs/one-server.md,
// offers a local one for the quick start, and otherwise asks.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { SERVER } from "../../live";
import { Field } from "../../parts/field";
import { useSession } from "../../state/session";
import { type EdgeCheck, useEdgeCheck } from "./edge-check";
import { isLoopback } from "../../text/web-address";
import { EXAMPLE_SITE, curlLine, edgeLine, parseEdge, parseSite, trackerLine } from "./lines";
import { useIsOwner } from "../../state/settings";
import "./setup.css";

const PROXIED_EDGE = `${SERVER}r/`;
const LOCAL_EDGE = "http://127.0.0.1:8200/";
const COPIED_MS = 2_000;

/**
 * Asks for the site if `givenSite` is empty. The children stand between the tracker's line and the line for a terminal.
 */
export function Setup({ givenSite, children }: { givenSite: string; children?: ComponentChildren }) {
  const needsToken = useSession()?.state !== "open";
  const [siteText, setSiteText] = useState("");
  const [typedEdge, setTypedEdge] = useState<string>();
  const namedSite = givenSite || (siteText.trim() && parseSite(siteText));
  const proxied = useEdgeCheck(PROXIED_EDGE, "");
  const isTrial = proxied.state === "absent" && isLoopback(SERVER) && !needsToken;
  const edgeText = typedEdge ?? (proxied.state === "ready" ? PROXIED_EDGE : isTrial ? LOCAL_EDGE : "");
  const edge = parseEdge(edgeText);
  // The host of a test page is not the name of a site.
  const site = namedSite || (isTrial && edge !== undefined && isLoopback(edge) ? EXAMPLE_SITE : "");
  const check = useEdgeCheck(edge, site);
  const problem =
    namedSite === undefined ? "Write the website as a host name, like example.com." : edgeProblem(edgeText, check);
  const isUsable = edge !== undefined && problem === undefined && check.state !== "asking";
  return (
    <div class="setup">
      <div class="fields">
        {givenSite === "" && (
          <Field
            label="Your website"
            placeholder={EXAMPLE_SITE}
            value={siteText}
            onInput={(event) => setSiteText(event.currentTarget.value)}
          />
        )}
        <Field
          label="Address of the edge, which collects the views"
          placeholder="https://stats.example.com/r/"
          value={edgeText}
          onInput={(event) => setTypedEdge(event.currentTarget.value)}
        />
      </div>
      <div aria-live="polite">
        {problem !== undefined && proxied.state !== "asking" && (
          <p class="gap" data-testid="setup-problem">
            {problem}
          </p>
        )}
      </div>
      {isUsable && isTrial && edge === LOCAL_EDGE && (
        <>
          <h2>Start an edge in another terminal</h2>
          <Command name="edge-command" line={edgeLine(site)} />
          <p class="setup-hint">
            If your node listens on another port, change <code>--to</code>. In a clone of the repository, the program is{" "}
            <code>target/debug/tidemark</code>.
          </p>
        </>
      )}
      {isUsable && (
        <>
          <h2>Paste this line into your pages, and open one of them</h2>
          <Command name="tracker-line" line={trackerLine(edge, site, SERVER)} />
          <Hints edge={edge} site={site} check={check} />
        </>
      )}
      {children}
      <details>
        <summary>Or send a test view from a terminal</summary>
        <Command name="curl" line={curlLine(SERVER, site, needsToken)} />
        {needsToken && (
          <p class="setup-hint">
            First set <code>TIDEMARK_TOKEN</code> to a token that may send events of {site || EXAMPLE_SITE}. An owner
            makes one in Settings, under Tokens.
          </p>
        )}
      </details>
    </div>
  );
}

function edgeProblem(text: string, check: EdgeCheck): string | undefined {
  if (text.trim() === "")
    return "Enter the address at which readers reach your edge, and the line for your pages appears here. If you have no edge yet, see “Run an edge” in the manual.";
  if (parseEdge(text) === undefined) return "Write the address of the edge like https://stats.example.com/r/.";
  if (check.state === "absent") return "No edge answers at this address. Start the edge, or correct the address.";
  return check.state === "refusing" ? check.reason : undefined;
}

function Hints({ edge, site, check }: { edge: string; site: string; check: EdgeCheck }) {
  const isOwner = useIsOwner(site);
  const asksNotToBeTracked =
    navigator.doNotTrack === "1" || ("globalPrivacyControl" in navigator && navigator.globalPrivacyControl === true);
  return (
    <p class="setup-hint" data-testid="setup-hint">
      {check.state === "ready" ? (
        `The edge answers.${site === "" ? " Enter your website to test that the edge accepts it." : ""}`
      ) : (
        <>
          The address is right if{" "}
          <a href={`${edge}s.js`} target="_blank" rel="noreferrer">
            this link
          </a>{" "}
          shows a script.
        </>
      )}
      {isLoopback(edge)
        ? " It works only for pages that this computer serves, as on localhost, and not for a page that is opened as a file."
        : edge.startsWith("http:") && " Pages with HTTPS need an edge with HTTPS."}
      {isLoopback(edge) && isOwner && " Add the address of such a page to the site’s other hosts, in Settings."}
      {asksNotToBeTracked && " This browser asks not to be tracked, so open your page in another one."}
    </p>
  );
}

export function Command({ name, line }: { name: string; line: string }) {
  const [outcome, setOutcome] = useState("");
  async function copy() {
    try {
      await navigator.clipboard.writeText(line);
      setOutcome("Copied");
    } catch {
      setOutcome("Copy it by hand");
    }
    setTimeout(() => setOutcome(""), COPIED_MS);
  }
  return (
    <div class="command">
      <code data-testid={name}>{line}</code>
      <button type="button" class="button" onClick={() => void copy()}>
        {outcome || "Copy"}
      </button>
    </div>
  );
}
