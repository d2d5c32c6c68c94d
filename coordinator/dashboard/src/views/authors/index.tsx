// Authors view: authors, sections, ages or lengths in one table that sorts by any column.

import { useMemo, useState } from "preact/hooks";
import type { Answers } from "../../live";
import { sortRows } from "../../parts/lists/order";
import { useScreenWithImportNotice } from "../../parts/imported";
import { LAST_MINUTES, type Scope, countOf, countQuery } from "../../queries";
import { useScope } from "../../queries/scope";
import { entries, number, text } from "../../answers/answer";
import { MISSING } from "../../text/missing";
import { Export } from "../../export/export";
import { AnswerFacts, Estimated, Gap, Pending } from "../../parts/facts";
import { counted, exact } from "../../text/format";
import { READING_TIME, measureFormat, measureTitle } from "../../text/measures";
import { OTHER, dimensionTitle, valueName } from "../../text/names";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { linkTo } from "../../parts/link";
import { Tabs } from "../../parts/tabs";
import { Problems, type ViewProps } from "../../parts/problems";
import { type Direction, SortHead } from "../../parts/lists/sort";
import type { Address } from "../../state/address";
import { NARROW, useMedia } from "../../state/hooks";
import { Select } from "../../parts/select";
import { BarCell } from "../../parts/lists/story-name";
import { FIXED_TITLES } from "../../export/spreadsheet";
import { own } from "../../data/own";
import { goalName } from "../../queries/goals";
import { during } from "../../state/ranges";
import { BANDS, authorQueries, authorRows, lacksStories, listsOf } from "./queries";
import "./authors.css";

/** Names of the dimension and the order in the address. */
const PANEL = "authors";
const ORDER = "order";
const FIRST_ROWS = 50;
/** Counting all stories is too much work for an update every second. */
const EVERY_MS = 5_000;
/** Columns whose numbers take longer than the others. */
const LATE = ["stories", "new_stories"];
const UNNAMED: Record<string, string> = { story_age: "date", story_length: "known length" };

interface Order {
  column: string;
  direction: Direction;
}

interface Column {
  name: string;
  title: string;
  hint?: string;
  /** Unit in files. */
  unit?: string;
}

function columnsOf(scope: Scope, isDated: boolean, goal = ""): Column[] {
  const count = countOf(scope);
  return [
    isDated
      ? { name: "stories", title: "Stories", hint: "Stories that were read in this time range, old ones too" }
      : { name: "stories", title: "Pages" },
    ...(scope.schema.dimensions.includes("published_at")
      ? [{ name: "new_stories", title: "New stories", hint: "Stories that were published and read in this time range" }]
      : []),
    { name: count, title: scope.audience === "bots" ? "Requests" : measureTitle(count) },
    { name: "views_per_story", title: "Views per story" },
    { name: "visitors", title: "Visitors" },
    { name: "engaged_ms", title: measureTitle("engaged_ms"), unit: "minutes" },
    { name: "time_per_view_ms", title: READING_TIME, unit: "minutes" },
    { name: "exit_rate", title: "Exit rate", hint: "Share of the views after which the visit ended", unit: "%" },
    { name: "conversions", title: goal, hint: "Conversions after one of these stories" },
  ];
}

export function AuthorsView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const scope = useScope({ ...address, measure: "" }, schema);
  const dimensions = listsOf(schema);
  const chosen = dimensions.find((name) => name === address.panels[PANEL]) ?? dimensions[0];
  // The state of the connection needs a stream.
  const queries = chosen ? authorQueries(scope, chosen) : { idle: { ...countQuery(scope), ...LAST_MINUTES } };
  const screen = useScreenWithImportNotice(props, { scope, dimension: chosen }, queries, { everyMs: EVERY_MS });
  const { answers, settings: shown } = screen;
  return (
    <div class={screen.class} data-testid="authors-view">
      <div class="url-head">
        <h1>Authors and sections</h1>
        <span class="muted">{shown.scope.range.words}</span>
      </div>
      <Problems {...screen} />
      {shown.dimension === undefined ? (
        <p class="panel">Authors and sections are not counted. Your administrator can turn them on.</p>
      ) : (
        <Table
          answers={answers}
          scope={shown.scope}
          dimension={shown.dimension}
          address={address}
          navigate={navigate}
        />
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}

interface TableProps extends Pick<ViewProps, "address" | "navigate"> {
  answers: Answers;
  scope: Scope;
  dimension: string;
}

function Table({ answers, scope, dimension, address, navigate }: TableProps) {
  const { totals, pages, goal } = answers;
  const { range } = scope;
  const count = countOf(scope);
  const keys = useArrowKeys();
  const isNarrow = useMedia(NARROW);
  const [isOpened, setOpened] = useState(false);
  const unsorted = useMemo(() => authorRows(answers, dimension, count), [totals, pages, goal]);
  // A column of dashes says nothing.
  const columns = columnsOf(scope, !lacksStories(pages), goalName(goal)).filter(
    ({ name }) => LATE.includes(name) || unsorted.some((row) => number(row[name]) !== null),
  );
  const bands = BANDS[dimension];
  const order = orderOf(
    address.panels[ORDER] ?? (bands ? dimension : ""),
    [dimension, ...columns.map(({ name }) => name)],
    count,
  );
  // A phone has room for two numbers. A menu chooses the second.
  const preferred = columns.some(({ name }) => name === "conversions") ? "conversions" : "visitors";
  const second = [dimension, count].includes(order.column) ? preferred : order.column;
  const visible = columns.filter(({ name }) => !isNarrow || name === count || name === second);
  const rows = sortRows(
    unsorted,
    (row) => {
      if (order.column !== dimension) return number(row[order.column]);
      return bands?.indexOf(text(row, dimension)) ?? valueName(dimension, text(row, dimension));
    },
    order.direction,
  );
  const choose = (name: string, value: string) =>
    navigate(({ panels }) => ({ panels: { ...panels, [name]: value } }), name === ORDER ? "replace" : "push");
  const head = ({ name, title, hint }: Column) => {
    const direction = name === order.column ? order.direction : undefined;
    const isDescending = direction ? direction === "ascending" : name !== dimension;
    return (
      <SortHead
        key={name}
        title={title}
        hint={hint}
        class={name === dimension ? "name" : LATE.includes(name) && !isNarrow ? "late" : undefined}
        direction={direction}
        onSort={() => choose(ORDER, isDescending ? `-${name}` : name)}
      />
    );
  };
  const headings = Object.fromEntries(
    columns.map(({ name, title, unit }) => [
      name,
      (own({ ...FIXED_TITLES, conversions: "Conversions" }, name) ?? title) + (unit ? ` (${unit})` : ""),
    ]),
  );
  const exported = [dimension, ...columns.map(({ name }) => name)];
  const barColumn = order.column === dimension ? count : order.column;
  const most = Math.max(0, ...rows.map((row) => number(row[barColumn]) ?? 0)) || 1;
  const unnamed = number(entries(totals).find((row) => text(row, dimension) === "")?.[count]);
  const title = dimensionTitle(dimension, true);
  return (
    <section class="panel" aria-label={title}>
      <div class="panel-head">
        <Tabs
          options={listsOf(scope.schema).map((name) => [name, dimensionTitle(name, true)])}
          value={dimension}
          onChoose={(name) => choose(PANEL, name)}
        />
        {isNarrow && rows.length > 0 && (
          <Select
            placeholder="Numbers"
            id="columns"
            label="Other numbers"
            options={columns.filter((column) => !visible.includes(column)).map(({ name, title }) => [name, title])}
            value=""
            onChoose={(name) => choose(ORDER, `-${name}`)}
          />
        )}
        {rows.length > 0 && (
          <Export
            name={title}
            scope={scope}
            headings={headings}
            rows={() => rows.map((row) => Object.fromEntries(exported.map((name) => [name, row[name]])))}
          />
        )}
      </div>
      <Gap answer={totals} />
      {totals?.facts?.complete && rows.length === 0 && (
        <p class="nothing">
          {unnamed && scope.audience === "people" && Object.keys(scope.where).length === 0
            ? MISSING[dimension]
            : `No ${bands ? "stories" : title.toLowerCase()} were read ${during(range)}.`}
        </p>
      )}
      {rows.length > 0 && (
        <div class="table-scroll">
          <table class="data authors" {...keys}>
            <thead>
              <tr>{[{ name: dimension, title: dimensionTitle(dimension) }, ...visible].map(head)}</tr>
            </thead>
            <tbody>
              {(isOpened ? rows : rows.slice(0, FIRST_ROWS)).map((row) => (
                <tr key={text(row, dimension)} data-testid="author-row">
                  <th scope="row" class="name">
                    <Name
                      dimension={dimension}
                      value={text(row, dimension)}
                      share={(number(row[barColumn]) ?? 0) / most}
                      address={address}
                      navigate={navigate}
                    />
                  </th>
                  {visible.map(({ name }) => (
                    <td key={name} class={name === order.column ? "number" : undefined}>
                      <Estimated answer={totals} measure={name} value={number(row[name])} />
                      {measureFormat(name)(number(row[name]))}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {rows.length > 0 && (
        <div class="panel-foot facts">
          {rows.length > FIRST_ROWS && (
            <button type="button" class="small-button" aria-expanded={isOpened} onClick={() => setOpened(!isOpened)}>
              {isOpened ? "Show less" : `Show all ${exact(rows.length)}`}
            </button>
          )}
          {totals?.facts?.truncated && (
            <span>These are the {exact(rows.length)} most viewed. There are more, also beyond the file.</span>
          )}
          {!pages && <Pending />}
          {pages?.facts?.complete === false && (
            <span data-testid="gap">Stories are not counted, because a part of their data is missing.</span>
          )}
          {unnamed ? (
            <span>
              Not listed: {counted(unnamed, measureTitle(count).toLowerCase())} of pages with no{" "}
              {UNNAMED[dimension] ?? dimension}.
            </span>
          ) : null}
        </div>
      )}
    </section>
  );
}

/** Parses `views` or `-views`. The default is the largest count first. */
function orderOf(name: string, columns: string[], count: string): Order {
  const column = name.replace(/^-/, "");
  return columns.includes(column)
    ? { column, direction: column === name ? "ascending" : "descending" }
    : { column: count, direction: "descending" };
}

/** Link to the pages of an author or section. */
function Name({
  dimension,
  value,
  share,
  address,
  navigate,
}: { dimension: string; value: string; share: number } & Pick<ViewProps, "address" | "navigate">) {
  const change: Partial<Address> = { view: "traffic", where: { ...address.where, [dimension]: [value] } };
  const name = <bdi>{valueName(dimension, value)}</bdi>;
  return (
    <BarCell share={share}>
      {value === OTHER ? <span class="plain">{name}</span> : <a {...linkTo(address, change, navigate)}>{name}</a>}
    </BarCell>
  );
}
