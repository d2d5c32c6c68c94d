// Card with the readers of this moment, their groups, and the last half hour by minute.

import { useState } from "preact/hooks";
import { entries, figure, sum, text } from "../../answers/answer";
import type { Answers, Queries } from "../../live";
import { Estimated, Gap, ReadersGap } from "../../parts/facts";
import { readingMeasure } from "../../state/schema";
import { useNow } from "../../state/hooks";
import { NONE, clock, counted, exact, fine, percent, wordsAfter } from "../../text/format";
import { READING_HINT, READING_NOW, measureTitle } from "../../text/measures";
import { type Scope, countOf, hasActive, readingQuery } from "../../queries";
import { type Minute, minutesQuery, perMinute, recentMinutes } from "./minutes";

const GROUPS = [
  { dimension: "reader", value: "subscriber", name: "subscribers" },
  { dimension: "loyalty", value: "loyal", name: "loyal" },
  { dimension: "device", value: "mobile", name: "on a phone" },
];

export function pulseQueries(scope: Scope): Queries {
  const queries: Queries = { minutes: minutesQuery(scope) };
  if (!hasActive(scope)) return queries;
  // With the range of the stories, the total comes from their snapshot.
  queries["active"] = { ...readingQuery(scope), from: scope.range.from };
  // A device stays the same from page to page, so the cheaper measure will do.
  const active = { ...readingQuery(scope), measures: ["active"] };
  for (const { dimension } of GROUPS) {
    if (scope.schema.dimensions.includes(dimension))
      queries[`active.${dimension}`] = { ...active, groupBy: [dimension] };
  }
  return queries;
}

export function Pulse({ answers, scope }: { answers: Answers; scope: Scope }) {
  const { active, minutes } = answers;
  const now = useNow();
  const reading = readingMeasure(scope.schema);
  const readers = figure(active, reading) ?? 0;
  const count = countOf(scope);
  const recent = minutes && recentMinutes(minutes, count, now);
  // Views of a moment ago without any reader have no visitors.
  const hasReaders =
    hasActive(scope) && (!active || readers > 0 || !recent?.slice(-4, -1).some(({ views }) => views > 0));
  return (
    <section class="panel pulse" aria-label={READING_NOW}>
      {hasReaders ? (
        <h2 title={READING_HINT}>
          {READING_NOW} <ReadersGap answer={active} />
        </h2>
      ) : (
        <h2>{measureTitle(count)} per minute</h2>
      )}
      {hasReaders && (
        <div class="pulse-readers">
          <b data-testid="active">
            <Estimated answer={active} measure={reading} />
            {active ? exact(readers) : NONE}
          </b>
          <ul>
            {GROUPS.map(({ dimension, value, name }) => {
              const size = sum(
                entries(answers[`active.${dimension}`]).filter((row) => text(row, dimension) === value),
                "active",
              );
              return (
                size > 0 &&
                readers > 0 && (
                  <li key={name}>
                    <b>{percent(Math.min(1, size / readers))}</b> {name}
                  </li>
                )
              );
            })}
          </ul>
        </div>
      )}
      <Gap answer={minutes} />
      {recent && <MinuteBars minutes={recent} noun={measureTitle(count).toLowerCase()} />}
    </section>
  );
}

function MinuteBars({ minutes, noun }: { minutes: Minute[]; noun: string }) {
  const [at, setAt] = useState(-1);
  const pointed = minutes[at];
  const most = Math.max(...minutes.map(({ views }) => views));
  const rate = fine(perMinute(minutes));
  return (
    <figure class="minutes" data-testid="minutes">
      <div
        role="img"
        aria-label={`The last 30 minutes: up to ${counted(most, noun)} in a minute`}
        onPointerLeave={() => setAt(-1)}
      >
        {minutes.map(({ start, views }, n) => (
          <span
            key={start}
            data-views={views}
            style={{ "--part": views / (most || 1) }}
            onPointerEnter={() => setAt(n)}
          />
        ))}
      </div>
      <figcaption>
        <span>Last 30 minutes</span>
        <span>
          {pointed
            ? `${counted(pointed.views, noun)} at ${clock(pointed.start)}`
            : `${rate} ${wordsAfter(rate, noun)} per minute`}
        </span>
      </figcaption>
    </figure>
  );
}
