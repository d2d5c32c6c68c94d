// Form for a new filter: a dimension that is, is not or contains a text.

import { useEffect, useState } from "preact/hooks";
import { entries, text } from "../answers/answer";
import { own } from "../data/own";
import { askOnce } from "../live";
import { focusFilters } from "../parts/focus";
import type { ViewProps } from "../parts/problems";
import { Select } from "../parts/select";
import { EVENTS, countQuery } from "../queries";
import { UNLISTED } from "../queries/panels";
import { useScope } from "../queries/scope";
import { OPERATORS, toggleFilter } from "../state/address";
import { useLogNames } from "../parts/log-names";
import type { Range } from "../state/ranges";
import { PUBLISHED_ON, STORY_AGE, STORY_LENGTH, isAdHoc, isDerived } from "../state/schema";
import { dateOf } from "../state/zone";
import { useAdHocDimensions } from "../state/sites";
import { OTHER, dimensionTitle, typedUrl, valueName } from "../text/names";

const SUGGESTIONS = 250;
const TIMEOUT_MS = 10_000;
const COMMON = [
  "title",
  "author",
  "section",
  "tag",
  "visit_source",
  "visit_channel",
  "visit_campaign",
  "country",
  "device",
];

export function FilterForm({
  address,
  schema,
  navigate,
  onClose,
}: Pick<ViewProps, "address" | "schema" | "navigate"> & { onClose: () => void }) {
  const scope = useScope(address, schema);
  const [adHoc, loadAdHoc] = useAdHocDimensions(scope.site);
  const known = [...COMMON, ...schema.dimensions].filter(
    (name) => schema.dimensions.includes(name) && ![...UNLISTED, "loyalty"].includes(name),
  );
  const ofStories = [
    ...[PUBLISHED_ON, STORY_AGE].filter((name) => isDerived(schema, name)),
    ...[STORY_LENGTH].filter((name) => schema.dimensions.includes(name)),
  ];
  const dimensions = [...new Set([...(scope.isPage ? [] : ["url"]), ...known, ...ofStories, ...adHoc])];
  const [dimension, setDimension] = useState(dimensions[0] ?? "url");
  const [offered, loadLogs] = useLogNames(scope, dimensions, dimension);
  const [operator, setOperator] = useState("");
  const [suggested, setSuggested] = useState<ReadonlyMap<string, string[]>>(new Map());
  const values = suggested.get(dimension) ?? [];
  const isDate = dimension === PUBLISHED_ON && isDerived(schema, dimension);
  useEffect(() => {
    if (isDate) return;
    const list = {
      ...countQuery({ ...scope, where: {} }),
      groupBy: [dimension],
      limit: SUGGESTIONS,
      ...(isAdHoc(dimension) && { measures: [EVENTS] }),
    };
    // The form works without suggestions, too.
    askOnce({ list }, TIMEOUT_MS).then(
      ({ list }) => {
        const values = entries(list)
          .map((row) => text(row, dimension))
          .filter((value) => value !== OTHER);
        setSuggested((before) => new Map([...before, [dimension, values]]));
      },
      () => undefined,
    );
  }, [dimension]);
  function submit(event: SubmitEvent) {
    event.preventDefault();
    // The two dates of a range can be in any order.
    const fields = new FormData(event.currentTarget as HTMLFormElement).getAll("value");
    const typed = [...new Set(fields.map(String))].sort().join("..").trim();
    // People type "Germany" for the value `DE`.
    const named =
      values.find((value) => value === typed) ??
      values.find((value) => valueName(dimension, value).toLowerCase() === typed.toLowerCase());
    const value = (operator === "*" ? undefined : named) ?? (dimension === "url" ? typedUrl(typed) : typed);
    const condition = dimension + operator;
    if (!own(address.where, condition)?.includes(value))
      navigate({ where: toggleFilter(address.where, condition, value) });
    focusFilters();
    onClose();
  }
  return (
    <form class="control filter-form" aria-label="New filter" onSubmit={submit}>
      <Select
        id="filter-dimension"
        label="Filter by"
        options={offered.map((name) => [name, dimensionTitle(name)])}
        value={dimension}
        onChoose={(name) => {
          setDimension(name);
          if (name === PUBLISHED_ON) setOperator("");
        }}
        onOpen={() => {
          loadAdHoc();
          loadLogs();
        }}
      />
      <Select
        id="filter-operator"
        label="Condition"
        options={Object.entries(OPERATORS).filter(([sign]) => !isDate || sign !== "*")}
        value={operator}
        onChoose={setOperator}
      />
      {isDate ? (
        <DateFields range={scope.range} />
      ) : (
        <input
          class="field"
          name="value"
          aria-label="Value"
          required
          pattern=".*\S.*"
          autocomplete="off"
          list="filter-values"
          placeholder={operator === "*" ? "Text" : "Value"}
        />
      )}
      <datalist id="filter-values">
        {operator !== "*" && values.map((value) => <option key={value} value={valueName(dimension, value)} />)}
      </datalist>
      <button type="submit" class="button">
        Apply
      </button>
    </form>
  );
}

/** First and last day of a publication. They start as those of the time range on the screen. */
function DateFields({ range: { start, end, seconds } }: { range: Range }) {
  const now = Date.now() / 1_000;
  const days = { "First day": start ?? now - seconds, "Last day": end === undefined ? now : end - 1 };
  return (
    <>
      {Object.entries(days).map(([label, time]) => (
        <input
          key={label}
          class="field"
          type="date"
          name="value"
          aria-label={label}
          required
          max="9999-12-31"
          defaultValue={dateOf(time)}
        />
      ))}
    </>
  );
}
