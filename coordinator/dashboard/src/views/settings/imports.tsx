// Section that uploads the history of another product, and lists earlier uploads and imported access logs.

import { useState } from "preact/hooks";
import { useLive } from "../../live";
import type { ImportResult, OwnerRecord } from "../../live/settings";
import { LeaveOutForm } from "../../parts/changes/leave-out";
import { Opener } from "../../parts/changes/opener";
import { linkTo } from "../../parts/link";
import { Problems } from "../../parts/problems";
import { listRecords } from "../../state/records";
import { ACCESS_LOG, IMPORTED_VIEWS } from "../../state/schema";
import { counted, exact } from "../../text/format";
import { ImportForm, ImportSummary, describeViews } from "./import-form";
import {
  type StoredImport,
  daySpan,
  importsQuery,
  logsQuery,
  readImports,
  readLogs,
  selectImport,
} from "./import-list";
import { Delete, Head, Row, type SectionProps, signature } from "./section";

export function Imports(props: SectionProps) {
  const { site, schema, settings } = props;
  const [result, setResult] = useState<ImportResult>();
  const isUndone = listRecords(settings, "import").some(({ id, state }) => id === result?.id && state === "undone");
  if (schema && !schema.measures.has(IMPORTED_VIEWS))
    return (
      <Head about="Imports need two measures that this cluster lacks. Add imported_views=sum(imported_views) and imported_visitors=sum(imported_visitors) to its setting add_measures." />
    );
  return (
    <>
      <Head about="Bring your history from Plausible, Matomo, Umami or Google Analytics. Traffic shows its days before the first own view.">
        <Opener label="Import a file" class="button">
          {(close) => <ImportForm site={site} onImported={setResult} onClose={close} />}
        </Opener>
      </Head>
      <div role="status" data-testid="import-result">
        {result && !isUndone && <ImportSummary title={`Imported ${describeViews(result)}`} result={result} />}
      </div>
      <ImportRows {...props} />
    </>
  );
}

function ImportRows(props: SectionProps) {
  const { site, schema, settings } = props;
  const { answers, error, isLoaded } = useLive({
    imports: importsQuery(site),
    ...(schema?.dimensions.includes(ACCESS_LOG) && { logs: logsQuery(site) }),
  });
  const logs = readLogs(answers["logs"]);
  const counting = readImports(answers["imports"]);
  const records = listRecords(settings, "import");
  const listed = records.filter(({ state }) => state !== "undone").reverse();
  const unrecorded = counting.filter(({ value }) => !records.some(({ eventKind }) => eventKind === value));
  const isKnown = answers["imports"]?.facts?.complete === true;
  return (
    <>
      <Problems error={error} notice={undefined} reported={answers} />
      {isLoaded && answers["imports"] && listed.length + unrecorded.length + logs.length === 0 && (
        <p class="setting muted">No import counts for this site.</p>
      )}
      {listed.map((record) => {
        const views = counting.find(({ value }) => value === record.eventKind)?.count ?? 0;
        return <RecordRow key={record.id} {...props} record={record} views={isKnown ? views : undefined} />;
      })}
      {unrecorded.map((stored) => (
        <UnrecordedRow key={stored.value} {...props} stored={stored} />
      ))}
      {logs.map((log) => (
        <LogRow key={log.value} site={site} log={log} />
      ))}
    </>
  );
}

interface RecordProps extends SectionProps {
  record: OwnerRecord<"import">;
  /** Views that count now. Undefined until they are known. */
  views: number | undefined;
}

function RecordRow({ record, views, ...props }: RecordProps) {
  const { product, firstDay, lastDay, state } = record;
  const days = daySpan(firstDay, lastDay);
  const isStored = state === "stored";
  const records = listRecords(props.settings, "import");
  const isReplaced = records
    .slice(records.indexOf(record) + 1)
    .some((later) => later.state === "stored" && later.firstDay <= lastDay && firstDay <= later.lastDay);
  return (
    <Row name={days} details={[product, describeCounting(record, views, isReplaced), signature(record)]}>
      {isStored && views !== 0 && <TrafficLink {...props} firstDay={firstDay} lastDay={lastDay} />}
      <Delete record={record} action="Undo" subject={`the import of ${days}`}>
        {!isStored
          ? "Nothing of this import counts, so no number changes. If it is still running, it fails."
          : views === 0
            ? "No number changes now, but this import will never count again."
            : `This takes ${counted(views ?? record.views, "views")} out of all numbers. Imports that it has replaced count again.`}{" "}
        To bring it back, you must import the file again.
      </Delete>
    </Row>
  );
}

function describeCounting(record: OwnerRecord<"import">, views: number | undefined, isReplaced: boolean): string {
  if (record.state === "unfinished") return "not finished: nothing of it counts";
  const whole = counted(record.views, "views");
  if (views === undefined || views >= record.views) return whole;
  if (views > 0) return `${exact(views)} of ${whole} still count`;
  return isReplaced ? `replaced by a later import: none of its ${whole} count` : `none of its ${whole} count`;
}

function UnrecordedRow({ stored, ...props }: SectionProps & { stored: StoredImport }) {
  const { firstDay, lastDay, count: views } = stored;
  return (
    <Row name={daySpan(firstDay, lastDay)} details={[counted(views, "views")]}>
      <TrafficLink {...props} firstDay={firstDay} lastDay={lastDay} />
      <Opener label="Leave this out">
        {(close) => (
          <LeaveOutForm
            site={props.site}
            selection={{ events: selectImport(stored) }}
            example="Wrong file"
            onClose={close}
          >
            The import of {counted(views, "views")} has one event for each page and day.
          </LeaveOutForm>
        )}
      </Opener>
    </Row>
  );
}

function TrafficLink({ address, navigate, firstDay, lastDay }: SectionProps & Record<"firstDay" | "lastDay", string>) {
  const range = `${firstDay}..${lastDay}`;
  return (
    <a class="quiet-button" {...linkTo(address, { view: "traffic", range, where: {}, measure: "" }, navigate)}>
      Show in Traffic
    </a>
  );
}

function LogRow({ site, log }: { site: string; log: StoredImport }) {
  const { value, firstDay, lastDay, count } = log;
  const days = daySpan(firstDay, lastDay);
  return (
    <Row name={value} details={["Access log", days, counted(count, "events")]}>
      <Opener label="Leave this out">
        {(close) => (
          <LeaveOutForm
            site={site}
            selection={{ events: selectImport(log) }}
            example="Wrong log"
            offersOngoing
            onClose={close}
          >
            The access log <bdi>{value}</bdi>, {days}. Other events of these days still count.
          </LeaveOutForm>
        )}
      </Opener>
    </Row>
  );
}
