// Compare view: the numbers of another product beside those of the site, for people who change from one to the other.

import { useState } from "preact/hooks";
import { Field } from "../../parts/field";
import { Figure } from "../../parts/figures";
import { Refusal } from "../../parts/problems";
import { NONE, capital, exact } from "../../text/format";
import "./compare.css";
import { type ComparedRow, type Comparison, type Counts, compare } from "./comparison";
import { hasSeveral } from "../../state/groups";

/** Rows of a table before it is opened. */
const FEW_ROWS = 15;

type State =
  { step: "choosing" | "comparing" } | { step: "failed"; message: string } | { step: "done"; comparison: Comparison };

export function CompareView({ site }: { site: string }) {
  const [state, setState] = useState<State>({ step: "choosing" });
  const start = async (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    const file = fields.get("file");
    if (!(file instanceof File)) return;
    setState({ step: "comparing" });
    try {
      const days = { first: String(fields.get("first")), last: String(fields.get("last")) };
      setState({ step: "done", comparison: await compare(site, file, days) });
    } catch (error) {
      setState({ step: "failed", message: error instanceof Error ? error.message : String(error) });
    }
  };
  return (
    <div class="view" data-testid="compare-view">
      <div class="url-head">
        <h1>Other product</h1>
        <span class="muted">its numbers beside those of Tidemark</span>
      </div>
      {hasSeveral(site) ? (
        <p role="status">Choose one site above. Its numbers are compared with an export of the other product.</p>
      ) : (
        <form class="panel fields compare-form" onSubmit={start}>
          <p>
            Export the report on pages from Plausible, Matomo or Google Analytics as CSV, and choose the file here. Any
            table with the columns <code>date, page, views</code> will do.
          </p>
          <Field label="Export" type="file" name="file" accept=".csv,.tsv,.txt,text/csv" required />
          <Field label="First day, if the file has no days" type="date" name="first" />
          <Field label="Last day" type="date" name="last" />
          <button type="submit" class="button" disabled={state.step === "comparing"}>
            {state.step === "comparing" ? "Comparing …" : "Compare"}
          </button>
        </form>
      )}
      {state.step === "failed" && <Refusal title="The file cannot be compared." reason={state.message} />}
      {state.step === "done" && <Result comparison={state.comparison} />}
    </div>
  );
}

function Result({ comparison }: { comparison: Comparison }) {
  const { firstDay, lastDay, timezone, complete, views, causes, unexplained } = comparison;
  const { days, pages, daysLeftOut, badLines, problems } = comparison;
  const product = comparison.product === "CSV" ? "the file" : comparison.product;
  return (
    <>
      {!complete && (
        <div class="band" data-kind="partial" role="status" data-testid="partial">
          <b>Some numbers are missing.</b>
          <span>A part of the cluster did not answer. Compare again later.</span>
        </div>
      )}
      <section aria-label="Result" data-testid="comparison">
        <dl class="panel figures">
          <Figure title="Views here" value={exact(views.ours)} />
          <Figure title={`Views in ${product}`} value={exact(views.theirs)} />
          <Figure title="Difference" value={signed(views.difference)}>
            {percentOf(views.percent)}
          </Figure>
          <Figure title="Unexplained" value={signed(unexplained.views)}>
            {percentOf(unexplained.percent)}
          </Figure>
        </dl>
        <p class="facts">
          {firstDay} to {lastDay}, days of {zoneTitle(timezone)}.
          {daysLeftOut > 0 &&
            ` ${exact(daysLeftOut)} more days of the file are left out, because the site has no views on them.`}
        </p>
      </section>
      <section class="panel" aria-labelledby="causes-title">
        <h2 id="causes-title">Causes</h2>
        <ul class="causes">
          {causes.map(({ name, views, text }) => (
            <li key={name} data-testid="cause" data-name={name}>
              <b>{signed(views)}</b> <span>{capital(name)}</span> <span class="muted">{text}</span>
            </li>
          ))}
        </ul>
      </section>
      <Table title="Pages" product={product} rows={pages} />
      {days.length > 0 && <Table title="Days" product={product} rows={days} />}
      {badLines > 0 && (
        <section class="panel" aria-labelledby="lines-title">
          <h2 id="lines-title">
            {badLines === 1 ? "1 line of the file is not used" : `${exact(badLines)} lines of the file are not used`}
          </h2>
          <ul>
            {problems.map(({ line, reason }) => (
              <li key={line}>
                Line {line}: {reason}
              </li>
            ))}
          </ul>
        </section>
      )}
    </>
  );
}

/** Names a whole offset from UTC as people do: the sign of `Etc/GMT+5` is the opposite. */
function zoneTitle(name: string): string {
  return name.replace(/^Etc\/GMT([+-])/, (_, sign: string) => `UTC${sign === "+" ? "−" : "+"}`);
}

function Table({ title, product, rows }: { title: string; product: string; rows: ComparedRow[] }) {
  const [isOpened, setOpened] = useState(false);
  const shown = isOpened ? rows : rows.slice(0, FEW_ROWS);
  return (
    <section class="panel" aria-label={title}>
      <h2>{title}</h2>
      <table class="data side-by-side">
        <thead>
          <tr>
            <th scope="col">{title === "Days" ? "Day" : "Page"}</th>
            <th scope="col">Here</th>
            <th scope="col">In {product}</th>
            <th scope="col" class="wide-only">
              Difference
            </th>
            <th scope="col" class="wide-only">
              Bots
            </th>
            <th scope="col">Unexplained</th>
          </tr>
        </thead>
        <tbody>
          {shown.map(({ day, url, views, bots, unexplained }) => (
            <tr key={day ?? url} data-testid="compared-row" data-name={day ?? url}>
              <th scope="row" class="name">
                <bdi>{day ?? url}</bdi>
              </th>
              <td>{exact(views.ours)}</td>
              <td>{exact(views.theirs)}</td>
              <td class="wide-only">{differenceOf(views)}</td>
              <td class="wide-only">{signed(-bots)}</td>
              <td>{signed(unexplained)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > FEW_ROWS && (
        <button type="button" class="small-button" onClick={() => setOpened(!isOpened)}>
          {isOpened ? "Show less" : `Show all ${exact(rows.length)}`}
        </button>
      )}
    </section>
  );
}

function differenceOf({ difference, percent }: Counts): string {
  const part = percentOf(percent);
  return part === "" ? signed(difference) : `${signed(difference)} (${part})`;
}

function percentOf(percent: number | null): string {
  if (percent === null) return "";
  return `${percent > 0 ? "+" : percent < 0 ? "−" : ""}${Math.abs(percent).toFixed(1)}%`;
}

/** Formats with a sign. No difference is a dash. */
function signed(count: number): string {
  if (count === 0) return NONE;
  return `${count > 0 ? "+" : "−"}${exact(Math.abs(count))}`;
}
