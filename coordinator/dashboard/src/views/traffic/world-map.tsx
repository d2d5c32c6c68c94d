// World map, shaded by a count. It serves pointers only: the list of countries has the same numbers and filters.

import { useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import type { Answer } from "../../live";
import type { Scope } from "../../queries";
import type { Filters } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { DataFile, useDataFile } from "../../data/data-file";
import { ValueIcon } from "../../parts/lists/value-icon";
import { counted, exact } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { countryCode, placeName } from "../../text/places";
import "./world-map.css";

interface World {
  width: number;
  height: number;
  /** Paths of SVG, by country. */
  shapes: Record<string, string>;
  /** Positions of the countries that are too small for a shape. */
  dots: Record<string, [x: number, y: number]>;
}

const WORLD = new DataFile<World>(new URL("../../gen/world.json", import.meta.url));
const DOT_RADIUS = 10;
/** Share of the accent colour in the lightest shade, in percent. */
const LIGHTEST = 18;

interface Props {
  answer: Answer | undefined;
  scope: Scope;
  navigate: Navigate;
}

export function WorldMap({ answer, scope: { measure, where, isPage }, navigate }: Props) {
  const rows = entries(answer).filter((row) => row[measure] && countryCode("country", text(row, "country")));
  const counts = new Map(rows.map((row) => [text(row, "country"), Number(row[measure])]));
  const chosen = where["country"] ?? [];
  const { content: world, hasFailed } = useDataFile(WORLD);
  const [pointed, setPointed] = useState<string>();
  if (!world)
    return (
      <p class="map muted" role="status">
        {hasFailed ? "The map cannot be loaded. Reload the page." : "Loading …"}
      </p>
    );
  const most = Math.max(0, ...counts.values());
  const unit = measureTitle(measure).toLowerCase();
  const named = pointed ?? chosen[0];
  const namedCount = counts.get(named ?? "");
  return (
    <div class="map" ref={answer && !isPage ? reveal : null}>
      {/* biome-ignore lint/a11y/useKeyWithClickEvents: keyboards use the list of countries */}
      <svg
        class="world"
        viewBox={`0 0 ${world.width} ${world.height}`}
        role="img"
        aria-label={`World map of ${unit}. The list of countries has its numbers.`}
        onPointerMove={(event) => setPointed(countryAt(event))}
        onPointerLeave={() => setPointed(undefined)}
        onClick={(event) => {
          const code = countryAt(event);
          if (code !== undefined) navigate(({ where }) => ({ where: toggleCountry(where, code) }));
        }}
      >
        {Object.entries(world.shapes).map(([code, path]) => (
          <path key={code} d={path} data-country={code} style={{ fill: shade(counts.get(code), most) }} />
        ))}
        {Object.entries(world.dots).map(
          ([code, [x, y]]) =>
            counts.has(code) && (
              <circle
                key={code}
                cx={x}
                cy={y}
                r={DOT_RADIUS}
                data-country={code}
                style={{ fill: shade(counts.get(code), most) }}
              />
            ),
        )}
        <path
          class="world-outline"
          d={[...chosen, pointed ?? ""]
            .map((code) => (Object.hasOwn(world.shapes, code) ? world.shapes[code] : ""))
            .join("")}
        />
      </svg>
      <div class="world-foot">
        <span data-testid="pointed">
          {named ? (
            <>
              <ValueIcon dimension="country" value={named} />
              <b>{placeName("country", named)}</b> {namedCount !== undefined && counted(namedCount, unit)}
            </>
          ) : (
            most > 0 && "Choose a country to see only its readers."
          )}
        </span>
        {counts.size > 1 && most > 1 && (
          <span aria-hidden="true">
            1<i style={{ background: `linear-gradient(to right, ${shade(1, most)}, ${shade(most, most)})` }} />
            {exact(most)}
          </span>
        )}
      </div>
    </div>
  );
}

/** A bookmark or a key opens the map far below the first screen. */
function reveal(map: HTMLElement | null): void {
  map?.scrollIntoView({ block: "nearest" });
}

/** Chooses one country, or the whole world again. A state or city of another country would leave nothing to show. */
function toggleCountry(where: Filters, code: string): Filters {
  const { country, subdivision: _subdivision, city: _city, ...others } = where;
  return country?.includes(code) ? others : { ...others, country: [code] };
}

function countryAt({ target }: Event): string | undefined {
  return target instanceof SVGElement ? target.dataset["country"] : undefined;
}

/** Most sites have one dominant country. The square root keeps the others apart. */
function shade(count: number | undefined, most: number): string {
  if (count === undefined) return "var(--line)";
  return `color-mix(in srgb, var(--accent) ${Math.round(LIGHTEST + (100 - LIGHTEST) * Math.sqrt(count / most))}%, var(--line))`;
}
