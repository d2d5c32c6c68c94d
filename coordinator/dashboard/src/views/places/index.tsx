// Places view: a map of the readers, beside the lists of their countries, subdivisions and cities.
//
// Owns: the queries, and the choice of the lists. Does not own: the drawing (world-map.tsx).

import { useMemo, useState } from "preact/hooks";
import { entries, figure, number, text } from "../../answers/answer";
import type { Answer, Queries } from "../../live";
import { Breakdown } from "../../parts/lists/breakdown";
import { AnswerFacts, Gap } from "../../parts/facts";
import { Problems, type ViewProps } from "../../parts/problems";
import { useScreen } from "../../parts/screen";
import type { Filters } from "../../state/address";
import { measureTitle } from "../../text/measures";
import { OTHER } from "../../text/names";
import type { PanelChoice } from "../../queries/panels";
import { MORE_VALUES, type Scope, TOP_VALUES, countOf, valuesQuery } from "../../queries";
import { useScope } from "../../queries/scope";
import { WorldMap } from "./world-map";
import "./places.css";

const PANELS: PanelChoice[] = ["country", "subdivision", "city"].map((name) => ({
  name,
  dimensions: [name],
  dimension: name,
}));

export function PlacesView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const wanted = useScope(address, schema);
  const scope = useMemo(
    () => (mapMeasures(wanted).includes(wanted.measure) ? wanted : { ...wanted, measure: countOf(wanted) }),
    [wanted],
  );
  const [opened, setOpened] = useState("");
  const queries = placeQueries(scope, opened);
  const screen = useScreen(props, { scope }, queries);
  const { answers } = screen;
  const shown = screen.settings.scope;
  const { measure } = shown;
  const countries = answers["panel.country"];
  const counts = useMemo(() => countsByPlace(countries, "country", measure), [countries, measure]);
  const panels = PANELS.filter(({ name }) => {
    const answer = answers[`panel.${name}`];
    // An incomplete answer does not prove that there are no such places.
    return name === "country"
      ? "panel.country" in queries
      : answer?.facts?.complete === false || countsByPlace(answer, name, measure).size > 0;
  });
  return (
    <div class={screen.class} data-testid="places-view">
      <h1 class="hidden">Places, {shown.range.words}</h1>
      <Problems {...screen} />
      <div class="places">
        <section class="panel places-map" aria-label="Map">
          <div class="panel-head">
            <h2>{measureTitle(measure)} by country</h2>
            {mapMeasures(shown).map((name) => (
              <button
                key={name}
                type="button"
                class="small-button"
                aria-pressed={name === measure}
                onClick={() => navigate({ measure: name })}
              >
                {measureTitle(name)}
              </button>
            ))}
          </div>
          <Gap answer={countries} />
          {schema.dimensions.includes("country") ? (
            <WorldMap
              counts={counts}
              measure={measure}
              chosen={address.where["country"] ?? []}
              onChoose={(code) => navigate(({ where }) => ({ where: toggleCountry(where, code) }))}
            />
          ) : (
            <p class="nothing">This installation does not record countries.</p>
          )}
        </section>
        {panels.map((panel) => (
          <Breakdown
            key={panel.name}
            panel={panel}
            scope={shown}
            dimension={panel.dimension}
            answer={answers[`panel.${panel.name}`]}
            total={figure(answers["totals"], measure)}
            isOpened={opened === panel.name}
            onOpened={setOpened}
            navigate={navigate}
          />
        ))}
      </div>
      {panels.length === 1 && counts.size > 0 && (
        <p class="places-note">No states or cities are known for these readers.</p>
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}

/** Returns the measures that can shade the map. A rate would give a country with one reader the darkest shade. */
function mapMeasures(scope: Scope): string[] {
  const hasVisitors = scope.audience === "people" && scope.schema.measures.has("visitors");
  return [...new Set([countOf(scope), ...(hasVisitors ? ["visitors"] : [])])];
}

function placeQueries(scope: Scope, opened: string): Queries {
  const queries: Queries = { totals: { ...valuesQuery(scope, "country", 1), groupBy: [] } };
  for (const { name } of PANELS) {
    // The map needs all countries.
    const limit = name === "country" || name === opened ? MORE_VALUES : TOP_VALUES + 1;
    if (scope.schema.dimensions.includes(name)) queries[`panel.${name}`] = valuesQuery(scope, name, limit);
  }
  return queries;
}

function countsByPlace(answer: Answer | undefined, dimension: string, measure: string): Map<string, number> {
  const counts = new Map<string, number>();
  for (const row of entries(answer)) {
    const place = text(row, dimension);
    const count = number(row[measure]);
    if (count && place !== "" && place !== OTHER) counts.set(place, count);
  }
  return counts;
}

/**
 * Chooses one country, or the whole world again. A subdivision or city of the previous country would leave nothing to
 * show.
 */
function toggleCountry(where: Filters, code: string): Filters {
  const { country, subdivision: _subdivision, city: _city, ...others } = where;
  return country?.includes(code) ? others : { ...others, country: [code] };
}
