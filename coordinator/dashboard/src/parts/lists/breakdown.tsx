// Panel with the largest values of a dimension, and a choice of related dimensions. A click on a value filters by it.

import type { ComponentChildren } from "preact";
import { ifComparable } from "../../answers/completeness";
import { useLogNames } from "../log-names";
import { useAdHocDimensions } from "../../state/sites";
import { Trend } from "../trend";
import { own } from "../../data/own";
import type { Answer } from "../../live";
import { MAP, type PanelChoice, STAND_INS } from "../../queries/panels";
import { type Scope, countOf, valuesQuery } from "../../queries";
import type { Navigate } from "../../state/hooks";
import { toggleFilter, withPanel } from "../../state/address";
import { during } from "../../state/ranges";
import { isAdditive, isConversion } from "../../state/schema";
import { type Entry, entries, figure, number, text } from "../../answers/answer";
import { Export, SaveAll, moreRows } from "../../export/export";
import { Estimated, Gap } from "../facts";
import { exact, fixedShare } from "../../text/format";
import { measureFormat, measureTitle } from "../../text/measures";
import type { linkTo } from "../link";
import { memo } from "../memo";
import { useArrowKeys } from "./arrow-keys";
import { useOrder } from "./order";
import { Tabs } from "../tabs";
import { ValueIcon } from "./value-icon";
import { MISSING, nothingCounted } from "../../text/missing";
import { usePlaceNames } from "../../text/places";
import { SortButton } from "./sort";
import { OTHER, dimensionTitle, valueName } from "../../text/names";

/** Letters of the buttons that fit into one line of the card of sources, and of any other card. */
const TAB_LETTERS = { sources: 24, other: 15 };
/** Dimensions whose missing value means a direct visit. That of others is a remainder, and comes last. */
const HAS_DIRECT = ["source", "visit_source", "referrer", "referrer_url"];

interface Props {
  panel: PanelChoice;
  scope: Scope;
  /** Dimension of the panel, or its substitute. */
  dimension: string;
  answer: Answer | undefined;
  /** Number from pages of the site itself. */
  internal?: Answer | undefined;
  /** Views without a source, and those of them that belong to visits. */
  direct?: Answer | undefined;
  /** Number to which the shares refer. */
  total: number | null;
  isOpened: boolean;
  onOpened: (name: string) => void;
  navigate: Navigate;
  /** Heading of a list whose rows are no filters. It has no tabs. */
  heading?: string;
  /** Returns the link of a row in such a list. */
  link?: ((value: string) => ReturnType<typeof linkTo>) | undefined;
  /** Text in place of an empty list. */
  empty?: string;
  /** Map beside the list. */
  children?: ComponentChildren;
}

export const Breakdown = memo((props: Props) => {
  const { panel, scope, dimension, answer, total, isOpened, onOpened, navigate, heading, children } = props;
  const { name } = panel;
  const { measure } = scope;
  const length = children ? 2 * panel.rows : panel.rows;
  const chosen = own(scope.where, dimension) ?? [];
  // Events of other kinds have values without views.
  const rows = entries(answer).filter((row) => number(row[measure]) !== 0);
  const isEmpty = rows.every((row) => text(row, dimension) === "");
  // With a filter or a rare kind of event, other values may exist. Direct visits are a result.
  const isWhole =
    scope.audience === "people" &&
    Object.keys(scope.where).length === 0 &&
    !isConversion(scope.schema, measure) &&
    !["source", "visit_source"].includes(dimension);
  const missing = isWhole
    ? (own(MISSING, dimension) ?? `No values for “${dimensionTitle(dimension)}” ${during(scope.range)}.`)
    : undefined;
  const isRemainder = (row: Entry) => text(row, dimension) === "" && !HAS_DIRECT.includes(dimension);
  const sortKeys = {
    name: (row: Entry) => (isRemainder(row) ? null : valueName(dimension, text(row, dimension))),
    size: (row: Entry) => (isRemainder(row) ? null : number(row[measure])),
  };
  const { sorted: shown, head } = useOrder(
    isEmpty && missing ? [] : isOpened ? rows : rows.slice(0, length),
    sortKeys,
    "size",
  );
  const keys = useArrowKeys();
  usePlaceNames(dimension === "subdivision");
  const internal = figure(props.internal, measure);
  const withoutVisit = (figure(props.direct, "views") ?? 0) - (figure(props.direct, "visit_views") ?? 0);
  const all = moreRows(answer, () => valuesQuery(scope, dimension));
  const most = Math.max(...shown.map((row) => sortKeys.size(row) ?? 0), 0) || 1;
  const tab = STAND_INS.get(panel.dimension) === dimension ? panel.dimension : dimension;
  const title = heading ?? titleOf(tab, scope);
  const isCompared = ifComparable(answer)?.columns.includes(`versus.${measure}`);
  // A visitor can have several values, so shares of visitors would not add up.
  const hasShare = total !== null && measure !== "visitors" && isAdditive(measure);
  const row = (value: number | null, then: number | null = null) => (
    <>
      <Estimated answer={answer} measure={measure} value={value} />
      <span data-testid="count">{measureFormat(measure)(value)}</span>
      {(isCompared || hasShare) && (
        <span class="entry-share">
          {isCompared ? (
            <Trend now={value} then={then} versusLabel={scope.range.versusLabel} measure={measure} />
          ) : (
            fixedShare(total && Math.min(1, (value ?? 0) / total))
          )}
        </span>
      )}
    </>
  );
  return (
    <section
      class={children ? "panel with-map" : "panel"}
      aria-label={title}
      data-testid={`table-${dimension}`}
      data-panel={name}
    >
      <div class="panel-head">
        {heading ? (
          <h2>{heading}</h2>
        ) : (
          <Choice panel={panel} value={children ? MAP : tab} scope={scope} navigate={navigate} />
        )}
        {!isEmpty && <Export name={title} scope={scope} rows={() => rows} all={all} />}
      </div>
      {children}
      <Gap answer={answer} />
      {answer && answer.facts?.complete !== false && isEmpty && (rows.length > 0 ? missing : !internal) && (
        <p class="nothing">{(rows.length > 0 ? missing : props.empty) ?? nothingCounted(scope)}</p>
      )}
      <ul class={isOpened ? "entries opened" : "entries"} {...keys}>
        {shown.length > 0 && (
          <li class="entries-head">
            <SortButton title={name === "bots" && tab === "browser" ? "Bot" : dimensionTitle(tab)} {...head("name")} />
            <SortButton title={scope.audience === "bots" ? "Requests" : measureTitle(measure)} {...head("size")} />
          </li>
        )}
        {shown.map((entry) => {
          const value = text(entry, dimension);
          const count = number(entry[measure]);
          const isChosen = chosen.includes(value);
          const label = valueName(dimension, value);
          const content = (
            <>
              <span class="entry-bar" style={{ width: `${(100 * (sortKeys.size(entry) ?? 0)) / most}%` }} />
              <ValueIcon dimension={dimension} value={value} />
              <span class="entry-name">
                <bdi>{label}</bdi>
              </span>
              {row(count, number(entry[`versus.${measure}`]))}
            </>
          );
          return (
            <li key={value} class={isRemainder(entry) ? "muted" : undefined}>
              {value !== OTHER && props.link ? (
                <a class="entry" title={`Show the events: ${label}`} {...props.link(value)}>
                  {content}
                </a>
              ) : value === OTHER || heading ? (
                <div class="entry" title={value === OTHER ? "Values beyond the limit of the cluster" : label}>
                  {content}
                </div>
              ) : (
                <button
                  type="button"
                  class="entry"
                  data-testid="entry"
                  data-dimension={dimension}
                  data-value={value}
                  aria-pressed={isChosen}
                  title={isChosen ? "Remove this filter" : `Show only: ${label}`}
                  onClick={() => navigate(({ where }) => ({ where: toggleFilter(where, dimension, value) }))}
                >
                  {content}
                </button>
              )}
            </li>
          );
        })}
      </ul>
      {internal !== null && internal > 0 && isAdditive(measure) && (
        <div class="entry apart" title="Readers who came from another page of this site" data-testid="internal">
          <span class="entry-name">From this site</span>
          {row(internal)}
        </div>
      )}
      {tab === "visit_channel" && dimension !== tab && (
        <p class="nothing">These visits have no recorded channel, so only their first views count here.</p>
      )}
      {withoutVisit > 0 && (
        <p class="nothing">
          Views without a visit: {exact(withoutVisit)}. Their sources are under “{dimensionTitle("source", true)}”.
        </p>
      )}
      {isOpened && all && (
        <p class="nothing" data-testid="cut">
          These are the first {exact(rows.length)}. There are more.{" "}
          <SaveAll name={title} scope={scope} all={all}>
            Save all as CSV
          </SaveAll>
        </p>
      )}
      {!isEmpty && (
        <div class="panel-foot">
          {(rows.length > length || isOpened) && (
            <button
              type="button"
              class="small-button"
              aria-expanded={isOpened}
              onClick={() => onOpened(isOpened ? "" : name)}
            >
              {isOpened ? "Show less" : "Show all"}
            </button>
          )}
          {dimension === "country" && (
            <a
              class="credit"
              href="https://db-ip.com"
              target="_blank"
              rel="noreferrer"
              title="Source of the built-in table of countries"
            >
              IP Geolocation by DB-IP
            </a>
          )}
        </div>
      )}
    </section>
  );
});

function titleOf(dimension: string, { audience, schema }: Scope): string {
  if (dimension === "channel" && !schema.dimensions.includes("visit_channel")) return "Channels";
  return audience === "bots" && dimension === "browser" ? "Bots" : dimensionTitle(dimension, true);
}

/** Returns true if the panel can show a map. A rate would give a country with one reader the darkest shade. */
export function hasMap({ dimensions }: PanelChoice, scope: Scope): boolean {
  return dimensions[0] === "country" && [countOf(scope), "visitors"].includes(scope.measure);
}

/** Title of the panel, which is also the choice of its dimension. */
function Choice({ panel, value, scope, navigate }: Pick<Props, "panel" | "scope" | "navigate"> & { value: string }) {
  const [adHoc, loadAdHoc] = useAdHocDimensions(scope.site);
  const [offered, loadLogs] = useLogNames(scope, panel.dimensions, value);
  const names = [...new Set([...offered, ...adHoc])];
  if (hasMap(panel, scope)) names.splice(1, 0, MAP);
  const titles = names.map((name) => titleOf(name, scope));
  const room = TAB_LETTERS[panel.name === "sources" ? "sources" : "other"];
  return (
    <Tabs
      options={names.map((name) => [name, titleOf(name, scope)])}
      buttons={titles.filter((_, at) => at === 0 || titles.slice(0, at + 1).join("").length <= room).length}
      value={value}
      onChoose={(name) => navigate(withPanel(panel.name, name))}
      onOpen={() => {
        loadAdHoc();
        loadLogs();
      }}
    />
  );
}
