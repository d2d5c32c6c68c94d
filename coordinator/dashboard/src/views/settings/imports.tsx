// Section that uploads the history of another product, and lists earlier uploads and imported access logs.

import { useState } from "preact/hooks";
import { useLive } from "../../live";
import { type ImportResult, postImport } from "../../live/settings";
import { ChangeForm } from "../../parts/changes/form";
import { LeaveOutForm } from "../../parts/changes/leave-out";
import { Opener } from "../../parts/changes/opener";
import { Field } from "../../parts/field";
import { linkTo } from "../../parts/link";
import { Problems } from "../../parts/problems";
import { ACCESS_LOG, IMPORTED_VIEWS } from "../../state/schema";
import { counted, exact, sentence } from "../../text/format";
import { type StoredImport, importsQuery, logsQuery, readImports, readLogs, selectImport } from "./import-list";
import { Head, Row, type SectionProps } from "./section";

export function Imports(props: SectionProps) {
  const { site, schema } = props;
  const [result, setResult] = useState<ImportResult>();

  async function upload(fields: FormData): Promise<void> {
    setResult(undefined);
    setResult(await postImport(site, fields.get("file") as File));
  }

  if (schema && !schema.measures.has(IMPORTED_VIEWS))
    return (
      <Head about="Imports need two measures that this cluster lacks. Add imported_views=sum(imported_views) and imported_visitors=sum(imported_visitors) to its setting add_measures." />
    );
  return (
    <>
      <Head about="Bring your history from Plausible, Matomo or Google Analytics. Traffic shows its days before the first own view.">
        <Opener label="Import a file" class="button">
          {(close) => (
            <ChangeForm action="Import" onSubmit={upload} onClose={close}>
              <p>
                Export the other product’s pages by day as CSV. Any table with the columns{" "}
                <code>date, page, views</code> will do.
              </p>
              <Field label="Export" type="file" name="file" accept=".csv,.tsv,.txt,text/csv" required />
            </ChangeForm>
          )}
        </Opener>
      </Head>
      <div role="status">{result && <Outcome {...result} />}</div>
      <ImportRows {...props} onHidden={() => setResult(undefined)} />
    </>
  );
}

function Outcome({ views, stored, known, laterRows, badLines, problems, rejected, rejectedReason }: ImportResult) {
  const isWhole = stored > 0 && badLines + rejected === 0;
  return (
    <div class="band import-result" data-kind={isWhole ? "note" : "partial"} data-testid="import-result">
      <b>{stored > 0 ? `Imported ${counted(views, "views")}.` : "Nothing was imported."}</b>
      {known > 0 && (
        <span>Kept {counted(known, "rows")} of an earlier import. To replace that import, leave it out first.</span>
      )}
      {laterRows > 0 && <span>Left out {counted(laterRows, "rows")} from the day of the first own view on.</span>}
      {rejected > 0 && (
        <span>
          Could not store {counted(rejected, "rows")}. {rejectedReason && sentence(rejectedReason)}
        </span>
      )}
      {badLines > 0 && (
        <>
          <span>Could not read {counted(badLines, "lines")}:</span>
          <ul>
            {problems.map(({ line, reason }) => (
              <li key={line}>
                Line {exact(line)}: {reason}
              </li>
            ))}
            {badLines > problems.length && <li>and {exact(badLines - problems.length)} more</li>}
          </ul>
        </>
      )}
    </div>
  );
}

function ImportRows({ site, schema, address, navigate, onHidden }: SectionProps & { onHidden: () => void }) {
  const { answers, error, isLoaded } = useLive({
    imports: importsQuery(site),
    ...(schema?.dimensions.includes(ACCESS_LOG) && { logs: logsQuery(site) }),
  });
  const logs = readLogs(answers["logs"]);
  const imports = readImports(answers["imports"]);
  return (
    <>
      <Problems error={error} notice={undefined} reported={answers} />
      {isLoaded && answers["imports"] && imports.length + logs.length === 0 && (
        <p class="setting muted">No import counts for this site.</p>
      )}
      {imports.map((stored) => {
        const { value, firstDay, lastDay, count: views } = stored;
        const range = `${firstDay}..${lastDay}`;
        return (
          <Row key={value} name={`${firstDay} to ${lastDay}`} details={[counted(views, "views")]}>
            <a class="quiet-button" {...linkTo(address, { view: "traffic", range, where: {}, measure: "" }, navigate)}>
              Show in Traffic
            </a>
            <Opener label="Leave this out">
              {(close) => (
                <LeaveOutForm
                  site={site}
                  selection={{ events: selectImport(stored) }}
                  example="Wrong file"
                  onHidden={onHidden}
                  onClose={close}
                >
                  The import of {counted(views, "views")} has one event for each page and day. After leaving it out, you
                  can import a corrected file.
                </LeaveOutForm>
              )}
            </Opener>
          </Row>
        );
      })}
      {logs.map((log) => (
        <LogRow key={log.value} site={site} log={log} />
      ))}
    </>
  );
}

function LogRow({ site, log }: { site: string; log: StoredImport }) {
  const { value, firstDay, lastDay, count } = log;
  const days = firstDay === lastDay ? firstDay : `${firstDay} to ${lastDay}`;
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
