// Check view: tells an engineer if the site is counted right, and what to do if it is not.

import { useState } from "preact/hooks";
import { Field } from "../../parts/field";
import { Refusal } from "../../parts/problems";
import { duration, exact } from "../../text/format";
import { readableUrl } from "../../text/names";
import type { Navigate } from "../../state/hooks";
import { type EventField, EventFields, sentFields } from "../events/fields";
import "./check.css";
import { type CheckRequest, type EventRow, type Finding, type PageRow, type Report, useReport } from "./report";
import { hasSeveral } from "../../state/groups";

export function CheckView({ site, navigate }: { site: string; navigate: Navigate }) {
  const [url, setUrl] = useState("");
  const chosen = hasSeveral(site) ? "" : site;
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    setUrl(String(fields.get("url")).trim());
    navigate({ site: String(fields.get("site")).trim().toLowerCase() });
  };
  return (
    <div class="view" data-testid="check-view">
      <div class="url-head">
        <h1>Check</h1>
        <span class="muted">Is the site counted right?</span>
      </div>
      <form class="fields" key={chosen} onSubmit={submit}>
        <Field label="Name of the site" name="site" defaultValue={chosen} placeholder="example.com" required />
        <Field label="Only this page" name="url" defaultValue={url} placeholder="all pages" />
        <button type="submit" class="button">
          Check
        </button>
      </form>
      {chosen === "" ? (
        <p role="status">Enter the name of a site, as in data-site of its tracker.</p>
      ) : (
        <Check key={chosen} site={chosen} url={url} />
      )}
    </div>
  );
}

function Check({ site, url }: Omit<CheckRequest, "since">) {
  const [since, setSince] = useState("");
  const { report, error } = useReport({ site, url, since });
  // The rows stay in place while one is open.
  const [opened, setOpened] = useState<{ id: string; events: EventRow[] }>();
  if (error !== undefined) return <Refusal title="The site cannot be checked." reason={error} />;
  if (!report) return <p role="status">Loading …</p>;
  const events = opened?.events ?? report.events;
  const restart = () => {
    setOpened(undefined);
    setSince(report.now);
  };
  return (
    <>
      <Verdict report={report} onRestart={restart} />
      {report.findings.length > 0 && <Findings findings={report.findings} />}
      {report.pages.length > 0 && <Pages pages={report.pages} />}
      {events.length > 0 && (
        <section class="panel" aria-label="Events">
          <div class="panel-head">
            <h2>Events</h2>
            <span class="muted">{opened ? "paused while one is open" : "as they arrive"}</span>
          </div>
          <ol class="check-list">
            {events.map((event) => (
              <EventEntry
                key={event.id}
                event={event}
                isOpened={opened?.id === event.id}
                onToggle={() => setOpened(opened?.id === event.id ? undefined : { id: event.id, events })}
              />
            ))}
          </ol>
        </section>
      )}
    </>
  );
}

const clock = (time: string) => time.slice(11, 19);

function Verdict({ report, onRestart }: { report: Report; onRestart: () => void }) {
  const { verdict, summary, counts, sampled, since, site } = report;
  const requests = Object.entries(counts.requests).map(([name, count]) => `${exact(count)} ${name}`);
  return (
    <section class="panel check-verdict" data-testid="verdict" data-verdict={verdict}>
      <div class="panel-head">
        <h2 aria-live="polite">{summary}</h2>
        <button
          type="button"
          class="quiet-button"
          title="Leave out the events so far, for instance after a correction"
          onClick={onRestart}
        >
          Start again
        </button>
      </div>
      <p class="muted">
        {sampled ? "The newest events" : "Events"} since {clock(since)}: views {exact(counts.views)} · other events{" "}
        {exact(counts.otherEvents)} · not views {requests.join(", ") || 0} · rejected {exact(counts.refused)}
      </p>
      {verdict === "waiting" && (
        <>
          <p class="waiting">
            Open a page of the site in a browser without an ad blocker. Its view appears here within seconds.
          </p>
          <p>
            If it does not, this command looks at the page and asks its edge:{" "}
            <code>tidemark check {site} --page ADDRESS</code>
          </p>
        </>
      )}
    </section>
  );
}

function Findings({ findings }: { findings: Finding[] }) {
  return (
    <ul class="panel check-list check-findings" aria-label="Findings">
      {findings.map(({ severity, name, problem, remedy, examples }, at) => (
        <li key={`${name} ${at}`} data-finding={name}>
          <b data-severity={severity}>{severity === "problem" ? "Problem" : "Notice"}</b>
          <div>
            <strong>{problem}</strong>
            <p>{remedy}</p>
            {examples.map((url) => (
              <p key={url} class="muted">
                <bdi>{readableUrl(url)}</bdi>
              </p>
            ))}
          </div>
        </li>
      ))}
    </ul>
  );
}

function Pages({ pages }: { pages: PageRow[] }) {
  const fact = (text: string, isExpected: boolean) => (
    <td>{text === "" ? isExpected && <span data-severity="notice">missing</span> : <bdi>{text}</bdi>}</td>
  );
  return (
    <section class="panel" aria-label="Pages">
      <div class="panel-head">
        <h2>What the tracker sends of each page</h2>
      </div>
      <div class="table-scroll" tabIndex={0}>
        <table class="check-pages">
          <thead>
            <tr>
              {["Page", "Headline", "Author", "Section", "Published", "Total reading time", "Load time"].map(
                (title) => (
                  <th key={title} scope="col">
                    {title}
                  </th>
                ),
              )}
            </tr>
          </thead>
          <tbody>
            {pages.map(({ url, story, title, author, section, publishedAt, engagedMs, loadMs }) => (
              <tr key={url}>
                {fact(readableUrl(url), true)}
                {fact(title, true)}
                {fact(author, story)}
                {fact(section, story)}
                {fact(publishedAt.replace(/T(\d\d:\d\d):00Z$/, " $1 UTC"), story)}
                <td>{engagedMs === null ? <span class="muted">not yet</span> : duration(engagedMs)}</td>
                <td>{loadMs !== null && duration(loadMs)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}

function EventEntry({ event, isOpened, onToggle }: { event: EventRow; isOpened: boolean; onToggle: () => void }) {
  const { time, outcome, why, kind, url, visitor, visit, source, measures } = event;
  const ignored = event.ignoredValues.join(", ");
  const label = { view: kind, event: kind, request: "no view", refused: "rejected" }[outcome];
  const gist =
    why ||
    [visit && `${visit} a visit`, outcome === "view" && source, ignored && `ignored: ${ignored}`]
      .filter(Boolean)
      .join(" · ");
  const fields: EventField[] = [
    ["Page", readableUrl(url)],
    ["Kind", kind],
    ["Counts in", measures.join(", ") || "nothing"],
    ["Visitor", visitor],
    ["Own dimensions", event.ignoredDimensions.join(", ")],
    ["Ignored", ignored],
    ...sentFields(event),
  ];
  return (
    <li data-testid="event" data-outcome={outcome}>
      <button type="button" class="check-event" aria-expanded={isOpened} onClick={onToggle}>
        <time class="muted" dateTime={time}>
          {clock(time)}
        </time>
        <bdi data-severity={outcome === "refused" ? "problem" : undefined}>{label}</bdi>
        <bdi>{readableUrl(url)}</bdi>
        <bdi class="muted">{gist}</bdi>
      </button>
      {isOpened && <EventFields fields={fields} />}
    </li>
  );
}
