// Form that shows what an export holds before it is stored, and takes another table or column.

import { useEffect, useState } from "preact/hooks";
import {
  type ImportChoice,
  type ImportLayout,
  type ImportPreview,
  type ImportResult,
  type SettingsError,
  postImport,
  previewImport,
} from "../../live/settings";
import { ChangeForm } from "../../parts/changes/form";
import { Field } from "../../parts/field";
import { counted, exact, sentence } from "../../text/format";
import { daySpan } from "./import-list";

const MAX_FILE_MIB = 32;
/** The server explains how to save a workbook as CSV. */
const FILE_TYPES = ".csv,.tsv,.txt,.zip,.xlsx,.xls,.ods,text/csv";
const COLUMNS = [
  { role: "date", label: "Column of days" },
  { role: "page", label: "Column of pages" },
  { role: "views", label: "Column of views" },
  { role: "visitors", label: "Column of visitors" },
] as const;

interface Upload {
  file: File;
  choice: ImportChoice;
}

interface Reply {
  upload: Upload;
  preview?: ImportPreview;
  problem?: string;
  canRetry?: boolean;
  /** The last layout of this file. It stays after a refusal, so that the owner can choose again. */
  layout: ImportLayout | undefined;
}

interface Props {
  site: string;
  onImported: (result: ImportResult) => void;
  onClose: () => void;
}

export function ImportForm({ site, onImported, onClose }: Props) {
  const [upload, setUpload] = useState<Upload>();
  const reply = usePreview(site, upload);
  const current = reply?.upload === upload ? reply : undefined;
  const result = current?.preview && "views" in current.preview ? current.preview : undefined;
  const question = current?.preview && "question" in current.preview ? current.preview.question : current?.problem;

  function chooseFile(event: Event): void {
    const file = (event.currentTarget as HTMLInputElement).files?.[0];
    setUpload(file && { file, choice: {} });
  }

  async function store(): Promise<void> {
    if (upload) onImported(await postImport(site, upload.file, upload.choice));
  }

  return (
    <ChangeForm action="Import" isDisabled={!result?.stored} onSubmit={store} onClose={onClose}>
      <p>Choose the other product’s export of pages by day, as CSV or ZIP. Nothing is stored until you click Import.</p>
      <Field label="Export" type="file" accept={FILE_TYPES} onChange={chooseFile} />
      {upload && reply?.layout && (
        <LayoutFields
          layout={reply.layout}
          choice={upload.choice}
          onChoose={(choice) => setUpload({ ...upload, choice })}
        />
      )}
      <div role="status" data-testid="import-preview">
        {upload && !current && <p class="muted">Reading the file …</p>}
        {question !== undefined && (
          <p class="band import-result" data-kind="partial">
            {sentence(question)}
            {upload && current?.canRetry && (
              <button type="button" class="small-button" onClick={() => setUpload({ ...upload })}>
                Try again
              </button>
            )}
          </p>
        )}
        {result && <ImportSummary title={`${result.product}: ${describeViews(result)}`} result={result} />}
      </div>
    </ChangeForm>
  );
}

/** Returns the last reply for the file. It may belong to an earlier choice. */
function usePreview(site: string, upload: Upload | undefined): Reply | undefined {
  const [reply, setReply] = useState<Reply>();
  const ofFile = reply?.upload.file === upload?.file ? reply : undefined;
  const isAnswered = reply?.upload === upload;
  const [isReading, setReading] = useState(false);
  // The server reads few files at once, and arrow keys change a choice quickly. So the latest choice waits.
  useEffect(() => {
    if (!upload || isAnswered || isReading) return;
    setReading(true);
    void readUpload(site, upload).then((outcome) => {
      setReply({ upload, ...outcome, layout: outcome.preview?.layout ?? ofFile?.layout });
      setReading(false);
    });
  }, [upload, reply, isReading]);
  return ofFile;
}

async function readUpload(
  site: string,
  { file, choice }: Upload,
): Promise<Pick<Reply, "preview" | "problem" | "canRetry">> {
  if (file.size > MAX_FILE_MIB * 1_024 * 1_024)
    return {
      problem: `the file has more than ${MAX_FILE_MIB} MiB: export fewer days at once, or run “tidemark compare --site ${site} --import FILE”`,
    };
  try {
    return { preview: await previewImport(site, file, choice) };
  } catch (error) {
    const { message, status } = error as SettingsError;
    return { problem: message, canRetry: status === 0 || status === 429 || status >= 500 };
  }
}

interface LayoutProps {
  layout: ImportLayout;
  choice: ImportChoice;
  onChoose: (choice: ImportChoice) => void;
}

function LayoutFields({ layout, choice, onChoose }: LayoutProps) {
  const table = choice.table ?? layout.table;
  const hasColumns = table === layout.table && layout.columns.length > 0;
  return (
    <div class="import-layout">
      {layout.tables.length > 0 && (
        <div class="whole">
          <NameField label="Table" names={layout.tables} value={table} onChoose={(table) => onChoose({ table })} />
        </div>
      )}
      {hasColumns &&
        COLUMNS.map(({ role, label }) => (
          <NameField
            key={role}
            label={label}
            names={layout.columns}
            value={choice[`${role}Column`] ?? layout[role] ?? ""}
            isOptional={role === "visitors"}
            onChoose={(name) => onChoose({ ...choice, [`${role}Column`]: name })}
          />
        ))}
    </div>
  );
}

interface NameProps {
  label: string;
  names: string[];
  value: string;
  isOptional?: boolean;
  onChoose: (name: string) => void;
}

function NameField({ label, names, value, isOptional = false, onChoose }: NameProps) {
  return (
    <label class="labelled">
      {label}
      <select class="field" value={value} onChange={(event) => onChoose(event.currentTarget.value)}>
        {(isOptional || value === "") && <option value="">None</option>}
        {names.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
    </label>
  );
}

export function describeViews({ views, firstDay, lastDay }: ImportResult): string {
  return `${counted(views, "views")}, ${daySpan(firstDay, lastDay)}`;
}

/** Box with the views of an import, and the rows that it leaves out. */
export function ImportSummary({ title, result }: { title: string; result: ImportResult }) {
  const { notes, badLines, problems } = result;
  return (
    <div class="band import-result" data-kind={badLines === 0 ? "note" : "partial"}>
      <b>{title}</b>
      {notes.map((note) => (
        <span key={note}>{note}</span>
      ))}
      {badLines > 0 && (
        <>
          <span>Left out: {counted(badLines, "lines")} that cannot be read.</span>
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
