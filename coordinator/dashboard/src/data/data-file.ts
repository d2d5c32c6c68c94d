// JSON files of the build (generate.mjs), which are loaded when a component first needs them.

import { useEffect, useState } from "preact/hooks";

export class DataFile<Content> {
  /** Undefined until the file is loaded. */
  content: Content | undefined;
  private loading: Promise<void> | undefined;

  constructor(private readonly url: URL) {}

  /** Callers share one request. After a failure, the next call tries again. */
  load(): Promise<void> {
    this.loading ??= this.download().finally(() => {
      if (this.content === undefined) this.loading = undefined;
    });
    return this.loading;
  }

  private async download(): Promise<void> {
    const response = await fetch(this.url);
    if (!response.ok) throw new Error(`${this.url}: HTTP ${response.status}`);
    this.content = (await response.json()) as Content;
  }
}

/** Loads a file if it is needed, and renders the component again when it has arrived. */
export function useDataFile<Content>(
  file: DataFile<Content>,
  isNeeded = true,
): { content: Content | undefined; hasFailed: boolean } {
  const [outcome, setOutcome] = useState<"loaded" | "failed">();
  const { content } = file;
  useEffect(() => {
    if (!isNeeded || content !== undefined) return;
    file.load().then(
      () => setOutcome("loaded"),
      () => setOutcome("failed"),
    );
  }, [file, isNeeded]);
  return { content, hasFailed: content === undefined && outcome === "failed" };
}
