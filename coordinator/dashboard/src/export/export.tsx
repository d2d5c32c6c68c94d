// Export of a table as a file. A table that shows only its first rows is saved with all of them.

import { useState } from "preact/hooks";
import type { Answer, Query } from "../live";
import type { Scope } from "../queries";
import { Icon } from "../parts/icon";
import { Menu } from "../parts/menu";
import type { Entry } from "../answers/answer";
import type { SheetOptions } from "./spreadsheet";

const loadSaving = () => import("./save");

/** Query for all rows of a table, or a function that loads them. */
type AllRows = Query | (() => Promise<Entry[]>);

interface Props extends SheetOptions {
  /** Name of the table. */
  name: string;
  /** Site, range and filters, which are part of the file's name. */
  scope: Scope;
  rows: () => Entry[];
  /** Set if `rows` are only the first ones. */
  all?: AllRows | undefined;
  /** Rows that `all` does not find. */
  extra?: Entry[] | undefined;
}

export function Export({ name, scope, rows, all, extra, ...options }: Props) {
  const isPart = all !== undefined;
  const [hasFailed, setFailed] = useState(false);
  const withSaving = (act?: (saving: Awaited<ReturnType<typeof loadSaving>>) => void) =>
    void loadSaving().then(act, () => setFailed(true));
  return (
    <div class="export">
      {hasFailed && <span role="alert">To save a file, reload the page.</span>}
      <Menu id="export" label={`Export ${name}`} summary={<Icon name="save" />} onOpen={() => withSaving()}>
        {isPart ? (
          <SaveAll name={name} scope={scope} all={all} extra={extra}>
            Save all rows as CSV
          </SaveAll>
        ) : (
          <button
            type="button"
            data-closes
            onClick={() => withSaving(({ saveCsv }) => saveCsv(name, scope, rows(), options))}
          >
            Save as CSV
          </button>
        )}
        <button type="button" data-closes onClick={() => withSaving(({ saveJson }) => saveJson(name, scope, rows()))}>
          Save {isPart && "these rows "}as JSON
        </button>
      </Menu>
    </div>
  );
}

interface SaveAllProps extends Pick<Props, "name" | "scope" | "extra"> {
  all: AllRows;
  children: string;
}

const FAILED_MS = 6_000;

/** Button that saves all rows of a query. */
export function SaveAll({ name, scope, all, extra = [], children }: SaveAllProps) {
  const [state, setState] = useState<"" | "Saving …" | "Failed, try again">("");
  const start = async () => {
    setState("Saving …");
    try {
      const { allRows, saveCsv } = await loadSaving();
      saveCsv(name, scope, [...(await (typeof all === "function" ? all() : allRows(all))), ...extra]);
      setState("");
    } catch {
      setState("Failed, try again");
      setTimeout(() => setState((state) => (state === "Saving …" ? state : "")), FAILED_MS);
    }
  };
  return (
    <button
      type="button"
      class="small-button"
      disabled={state === "Saving …"}
      aria-label={children}
      title="Saves all rows, also those that are not shown"
      onClick={() => void start()}
    >
      <span role="status">{state || children}</span>
    </button>
  );
}

/** Returns the query for all rows if the answer has only the first ones. */
export function moreRows(answer: Answer | undefined, all: () => Query): Query | undefined {
  return answer?.facts?.truncated ? all() : undefined;
}
