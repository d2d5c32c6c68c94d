// Card with the chart of a view, the choice of its measure, and the notes of the site.

import { useMemo, useState } from "preact/hooks";
import { type Entry, entries, seconds } from "../../answers/answer";
import { mixesCurrencies } from "../../answers/money";
import { ifComparable } from "../../answers/completeness";
import { everyStep, seriesOf } from "../../answers/series";
import { Export } from "../../export/export";
import type { Answer, Answers } from "../../live";
import { Gap } from "../../parts/facts";
import { memo } from "../../parts/memo";
import { Tabs } from "../../parts/tabs";
import { NoteList } from "../../parts/charts/notes";
import { TimeChart, comparisonOf } from "../../parts/charts/time-chart";
import { lacksUsual } from "../../queries/usual";
import { type Navigate, useNow } from "../../state/hooks";
import { useLogNames } from "../../parts/log-names";
import { useNotes } from "../../state/notes";
import {
  type Granularity,
  type Range,
  STEP_SECONDS,
  lengthInDays,
  neighbourOf,
  rangeOf,
  todayOf,
} from "../../state/ranges";
import { IMPORTED_VIEWS, isAdditive, offeredMeasuresOf } from "../../state/schema";
import { useSharedLink } from "../../state/shared-link";
import { titleFor } from "../../text/measures";
import { type Scope, countOf } from "../../queries";
import { useIsEditor } from "../../state/settings";
import { nothingCounted } from "../../text/missing";
import { stepLabel } from "../../text/format";
import { isList } from "../../state/groups";

/** A small laptop shows the first stories below it. */
const CHART_HEIGHT = 150;
const PAGE_CHART_HEIGHT = 230;
const IMPORTED_RANGE = "Imported days have only the views of pages. All other numbers begin with the first own view.";
const IMPORTED_EARLIER = "The earlier period has imported days, so only the views of whole days are compared.";

interface Props {
  answer: Answer | undefined;
  earlier?: Answer | undefined;
  usual?: Answer | undefined;
  showsEarlier?: boolean;
  /** True if the answer has days, with own and imported views. */
  hasImports?: boolean;
  importNote?: string;
  /** Steps of the answer and start of the chart in Unix seconds, if they are not those of the range. */
  granularity?: Granularity | undefined;
  since?: number | undefined;
  scope: Scope;
  navigate: Navigate;
}

/** Returns the properties of the card that come from the answers of the view. */
export function lineAnswers(answers: Answers, scope: Scope) {
  const { series, earlier, ended, usual, usualSteps, imported, importedEarlier, ownDays } = answers;
  if (imported || importedEarlier) {
    const importNote = imported ? IMPORTED_RANGE : IMPORTED_EARLIER;
    // A single day of own views keeps its hours.
    if (scope.measure !== countOf(scope) || (!imported && lengthInDays(scope.range) === 1))
      return { answer: series, importNote };
    const days = { answer: ownDays, granularity: "1d" as const, hasImports: imported !== undefined, importNote };
    return { ...days, earlier: ifComparable(importedEarlier), showsEarlier: true };
  }
  const showsEarlier = lacksUsual(scope.range, usual, countOf(scope)) && !ended?.facts?.versusHardlyCounted;
  return { answer: series, earlier, usual: usualSteps, showsEarlier };
}

export const Lines = memo(
  ({
    answer,
    earlier,
    usual,
    showsEarlier = false,
    hasImports = false,
    importNote,
    scope,
    granularity = scope.range.granularity,
    since,
    navigate,
  }: Props) => {
    const { measure, site } = scope;
    const range = useMemo(
      (): Range => ({ ...scope.range, granularity, start: since ?? scope.range.start }),
      [scope.range, granularity, since],
    );
    const nowSeconds = useNow();
    const step = STEP_SECONDS[range.granularity];
    const isMixed = entries(answer).some((row) => mixesCurrencies(row, measure));
    const absent = isAdditive(measure) ? 0 : null;
    const series = useMemo(
      () => answer && seriesOf(answer, { column: measure, range, step, absent, nowSeconds, earlier }),
      [answer, earlier, measure, range, nowSeconds],
    );
    const imported =
      hasImports && answer ? seriesOf(answer, { column: IMPORTED_VIEWS, range, step, absent, nowSeconds }) : undefined;
    const hasNotes = useSharedLink() === undefined && !isList(site);
    const isEditor = useIsEditor(site) && hasNotes;
    const notes = useNotes(hasNotes ? site : "");
    const [isAdding, setAdding] = useState(false);
    const title = titleFor(measure, scope.audience);
    const [first = 0, last = 0] = [series?.times[0], series?.times.at(-1)];
    const shown = notes.notes.filter(({ time }) => time >= first && time < last + step);
    /** Returns the steps with the comparison that the chart shows. */
    function savedRows(): Entry[] {
      if (!answer || !series) return [];
      const { standings, hasUsual, hasEarlier } = comparisonOf(series, usual, measure, showsEarlier);
      return everyStep(answer, { range, step, nowSeconds }).map((row) => {
        const at = series.times.indexOf(seconds(row["time"]));
        const { median = null, low = null, high = null } = standings[at] ?? {};
        return {
          ...Object.fromEntries(
            Object.entries(row).filter(([name]) => ["time", measure, IMPORTED_VIEWS].includes(name)),
          ),
          ...(hasUsual && { [`usual.${measure}`]: median, [`low.${measure}`]: low, [`high.${measure}`]: high }),
          ...(hasEarlier && { [`versus.${measure}`]: series.then[at] ?? null }),
        };
      });
    }
    return (
      <section class="panel" aria-label={`${title} over time`} data-testid="chart">
        <div class="panel-head">
          <Measures scope={scope} navigate={navigate} />
          <span class="chart-range wide-only">
            {since === undefined ? range.words : `since ${stepLabel(first, step)}`}
          </span>
          <Neighbours scope={scope} now={nowSeconds} navigate={navigate} />
          {isEditor && (
            <button type="button" class="small-button" aria-expanded={isAdding} onClick={() => setAdding(!isAdding)}>
              Add note
            </button>
          )}
          <Export name={`${title} over time`} scope={{ ...scope, range }} rows={savedRows} />
        </div>
        <Gap answer={answer} />
        {isMixed && <p class="nothing">The line has a gap for each step with several currencies.</p>}
        {!hasImports && !isMixed && series?.now.every((value) => !value) && answer?.facts?.complete && (
          <p class="nothing">{nothingCounted(scope)}</p>
        )}
        <TimeChart
          title={title}
          measure={measure}
          series={series}
          imported={imported}
          range={range}
          usual={usual}
          showsEarlier={showsEarlier}
          height={scope.isPage ? PAGE_CHART_HEIGHT : CHART_HEIGHT}
          notes={shown}
          navigate={navigate}
        />
        {importNote && <p class="imported-note">{importNote}</p>}
        <NoteList {...notes} isEditor={isEditor} shown={shown} isAdding={isAdding} onAdded={() => setAdding(false)} />
      </section>
    );
  },
);

/** Buttons for the periods before and after the range. */
function Neighbours({ scope: { range }, now, navigate }: { scope: Scope; now: number; navigate: Navigate }) {
  const today = todayOf(now);
  const button = (way: "before" | "after", sign: string) => {
    const name = neighbourOf(range, way, today);
    const label = name === undefined ? "This is the latest period" : `Show ${rangeOf(name, today).words}`;
    return (
      <button
        type="button"
        class="small-button"
        disabled={name === undefined}
        aria-label={label}
        title={label}
        data-testid={way}
        onClick={() => name !== undefined && navigate({ range: name })}
      >
        {sign}
      </button>
    );
  };
  return (
    <span role="group" aria-label="Earlier and later periods" class="neighbours">
      {button("before", "‹")}
      {button("after", "›")}
    </span>
  );
}

function Measures({ scope, navigate }: { scope: Scope; navigate: Navigate }) {
  const { schema, measure, audience } = scope;
  const count = countOf(scope);
  const all = audience === "bots" ? [count] : [...new Set([count, ...offeredMeasuresOf(schema), measure])];
  const [offered, loadLogs] = useLogNames(scope, all, measure);
  return (
    <Tabs
      onOpen={offered.length < all.length ? loadLogs : undefined}
      options={offered.map((name) => [name, titleFor(name, audience)])}
      buttons={2}
      value={measure}
      onChoose={(name) => navigate({ measure: name === count ? "" : name })}
    />
  );
}
