// A new shared link and its line for embedding, ready to copy.

import { useEffect, useRef, useState } from "preact/hooks";
import { SERVER } from "../../live";
import type { SharedLink } from "./requests";

export function MadeLink({
  site,
  link,
  path,
  onDone,
}: {
  site: string;
  link: SharedLink;
  path: string;
  onDone: () => void;
}) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => box.current?.querySelector("button")?.focus(), []);
  const url = SERVER + path.slice(1);
  const frame = Object.assign(document.createElement("iframe"), {
    src: url,
    title: `Live traffic of ${site}`,
    width: "100%",
    height: "900",
  });
  frame.style.border = "0";
  return (
    <div class="sharing-made" ref={box}>
      <CopyField label="Link" value={url} />
      {link.origins.length > 0 && <CopyField label="Embed code" value={frame.outerHTML} />}
      <p class="muted">
        Copy it now: it is shown only once.{" "}
        <button type="button" class="link-button" onClick={onDone}>
          Make another link
        </button>
      </p>
    </div>
  );
}

function CopyField({ label, value }: { label: string; value: string }) {
  const field = useRef<HTMLInputElement>(null);
  const [action, setAction] = useState("Copy");

  async function copy(): Promise<void> {
    try {
      await navigator.clipboard.writeText(value);
      setAction("Copied");
    } catch {
      // Pages served over plain HTTP have no clipboard.
      field.current?.select();
      setAction(document.execCommand("copy") ? "Copied" : "Selected");
    }
  }

  return (
    <div class="sharing-copy">
      <label class="labelled">
        {label}
        <input ref={field} class="field" readOnly value={value} onFocus={(event) => event.currentTarget.select()} />
      </label>
      <button
        type="button"
        class="button"
        aria-live="polite"
        onClick={() => void copy()}
        onBlur={() => setAction("Copy")}
      >
        {action}
        <span class="hidden"> {label.toLowerCase()}</span>
      </button>
    </div>
  );
}
