// Cards of the readers of weeks and months, and of the share of new readers who return.

import { useState } from "preact/hooks";
import { Export } from "../../export/export";
import type { Answer, Answers } from "../../live";
import { Gap } from "../../parts/facts";
import { Select } from "../../parts/select";
import type { Scope } from "../../queries";
import { MONTHLY_READERS, WEEKLY_READERS } from "../../state/schema";
import { siteFormat, startOfDay } from "../../state/zone";
import { exact, fixedShare } from "../../text/format";
import { valueName } from "../../text/names";
import { type Period, followCohort, hasOtherWeeks, isFiltered, readCohorts, readPeriods } from "./cohorts";
import "./readers.css";

const WEEK = { day: "numeric", month: "short" } as const;
const MONTH = { month: "long", year: "numeric" } as const;

export function Readers({ answers, scope }: { answers: Answers; scope: Scope }) {
  if (isFiltered(scope))
    return <p class="panel muted">Readers of weeks and months are counted only without filters.</p>;
  const { "readers.weeks": weeks, "readers.months": months, "readers.cohorts": cohorts } = answers;
  const counted = readPeriods(weeks, WEEKLY_READERS);
  if (weeks?.facts?.complete && counted.length === 0)
    return (
      <p class="panel muted">
        No readers of a week were counted. The tracker counts them if it has the attribute data-storage.
      </p>
    );
  return (
    <div class="reader-periods">
      <Weeks weeks={counted} answer={weeks} cohorts={cohorts} scope={scope} />
      <Months answer={months} scope={scope} />
    </div>
  );
}

interface WeeksProps extends Record<"answer" | "cohorts", Answer | undefined> {
  weeks: Period[];
  scope: Scope;
}

function Weeks({ weeks, answer, cohorts, scope }: WeeksProps) {
  const [channel, setChannel] = useState("");
  const allCounts = readCohorts(cohorts);
  const channels = [...new Set(allCounts.map(({ channel }) => channel))].sort();
  const counts = allCounts.filter((count) => channel === "" || count.channel === channel);
  const rows = weeks.map((week, at) => {
    const [first = 0, ...later] = followCohort(counts, weeks.slice(at));
    return { ...week, first, later };
  });
  const ages = cohorts ? weeks.slice(1).map((_, at) => at + 1) : [];
  const savedRows = () =>
    rows.map(({ date, readers, first, later }) => ({
      week: date,
      readers,
      ...(cohorts && { first_channel: channel || "any", new_readers: first }),
      ...Object.fromEntries(ages.map((age) => [`back_in_week_${age}`, later[age - 1] ?? null])),
    }));
  return (
    <section class="panel table-scroll" aria-label="Readers by week" data-testid="weekly-readers">
      <div class="panel-head">
        <h2>Readers by week</h2>
        {cohorts && (
          <Select
            id="first-channel"
            label="Channel of the first visit"
            options={[
              ["", "New from any channel"],
              ...channels.map((name) => [name, valueName("channel", name)] as const),
            ]}
            value={channel}
            onChoose={setChannel}
          />
        )}
        <Export name="Readers by week" scope={scope} rows={savedRows} />
      </div>
      <Gap answer={cohorts && answer?.facts?.complete ? cohorts : answer} />
      <table class="data">
        <thead>
          <tr>
            <th scope="col" class="name">
              Week of
            </th>
            <th scope="col">All readers</th>
            {cohorts && <th scope="col">New</th>}
            {ages.map((age) => (
              <th key={age} scope="col">
                {age === 1 ? "Back in week 1" : age}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(({ date, readers, first, later }) => (
            <tr key={date} data-date={date}>
              <th scope="row" class="name">
                {periodName(date, WEEK, later.length === 0)}
              </th>
              <td class="number">{exact(readers)}</td>
              {cohorts && <td>{exact(first)}</td>}
              {ages.map((age) => (
                <Share key={age} back={later[age - 1]} first={first} isRunning={age === later.length} />
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      <p class="facts">
        Each browser that allows storage counts once a week.
        {ages.length > 0 && " The last share of each row is that of the running week."}
        {allCounts.some(hasOtherWeeks) && " New readers whose weeks began on another weekday are left out."}
        {cohorts?.facts?.capped.length ? " Some rare channels are left out." : ""}
      </p>
    </section>
  );
}

function Share({ back, first, isRunning }: { back: number | undefined; first: number; isRunning: boolean }) {
  if (back === undefined || first === 0) return <td />;
  return (
    <td class={isRunning ? "muted" : undefined} title={`${exact(back)} of ${exact(first)}`}>
      {fixedShare(back / first)}
    </td>
  );
}

function Months({ answer, scope }: { answer: Answer | undefined; scope: Scope }) {
  const months = readPeriods(answer, MONTHLY_READERS);
  return (
    <section class="panel" aria-label="Readers by month" data-testid="monthly-readers">
      <div class="panel-head">
        <h2>Readers by month</h2>
        <Export
          name="Readers by month"
          scope={scope}
          rows={() => months.map(({ date, readers }) => ({ month: date.slice(0, 7), readers }))}
        />
      </div>
      <Gap answer={answer} />
      <table class="data">
        <tbody>
          {months.map(({ date, readers }, at) => (
            <tr key={date}>
              <th scope="row" class="name">
                {periodName(date, MONTH, at === months.length - 1)}
              </th>
              <td class="number">{exact(readers)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function periodName(date: string, format: Intl.DateTimeFormatOptions, isRunning: boolean): string {
  return siteFormat(format).format(startOfDay(date) * 1_000) + (isRunning ? ", so far" : "");
}
