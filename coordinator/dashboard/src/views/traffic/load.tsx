// Card of the load time: its percentiles, and their development.

import { useMemo, useState } from "preact/hooks";
import { figure } from "../../answers/answer";
import { everyStep, seriesOf } from "../../answers/series";
import { Export } from "../../export/export";
import type { Answer } from "../../live";
import { Chart } from "../../parts/charts/chart";
import { Gap, errorOf } from "../../parts/facts";
import { memo } from "../../parts/memo";
import { useNow } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { capital, duration, stepLabel } from "../../text/format";
import { distributionTitle } from "../../text/measures";
import { type Scope, loadOf } from "../../queries";

const LOAD_HEIGHT = 190;

export const Load = memo(
  ({ totals, answer, scope }: { totals: Answer | undefined; answer: Answer | undefined; scope: Scope }) => {
    const { range } = scope;
    const nowSeconds = useNow();
    const columns = loadOf(scope);
    const step = STEP_SECONDS[range.granularity];
    const series = useMemo(
      () =>
        answer ? columns.map((column) => seriesOf(answer, { column, range, step, absent: null, nowSeconds })) : [],
      [answer, range, nowSeconds, columns.join()],
    );
    const [first] = series;
    const [at, setAt] = useState<number | null>(null);
    const time = at === null ? undefined : first?.times[at];
    const values = columns.map((column) => figure(totals, column));
    if (totals?.facts?.complete && values.every((value) => value === null))
      return <p class="panel muted">No load times were measured in this time range.</p>;
    const inWords = columns.map((column, of) => `${distributionTitle(column)} ${duration(values[of])}`).join(", ");
    return (
      <section class="panel" aria-label="Load time" data-testid="load">
        <div class="panel-head">
          <h2>Load time{time !== undefined && <span class="muted">, {stepLabel(time, step)}</span>}</h2>
          <Export
            name="Load time"
            scope={scope}
            columns={["time", ...columns]}
            rows={() => (answer ? everyStep(answer, { range, step, nowSeconds }) : [])}
          />
        </div>
        <Gap answer={totals} />
        <dl class="percentiles">
          {columns.map((column, of) => (
            <div key={column}>
              <dt>
                <span class="legend-line" style={{ background: `var(${colourOf(column)})` }} aria-hidden="true" />
                {capital(distributionTitle(column))}
              </dt>
              <dd data-testid={`load-${column.split(".")[1]}`} title={errorOf(totals?.facts, "load_ms")}>
                {duration(at === null || time === undefined ? values[of] : series[of]?.now[at])}
              </dd>
            </div>
          ))}
        </dl>
        {first && (
          <Chart
            label={`Load time: ${inWords}`}
            times={first.times}
            stepSeconds={step}
            running={first.running}
            height={LOAD_HEIGHT}
            format={duration}
            axis={duration}
            emptyTop={100}
            onPoint={setAt}
            lines={columns.map((column, at) => ({
              label: distributionTitle(column),
              colour: colourOf(column),
              values: series[at]?.now ?? [],
            }))}
          />
        )}
      </section>
    );
  },
);

const colourOf = (column: string) => `--${column.split(".")[1]}`;
