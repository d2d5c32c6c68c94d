// A new shared link and its line for embedding, ready to copy.

import { useEffect, useRef } from "preact/hooks";
import { SERVER } from "../../live";
import type { SharedLink } from "./requests";
import { CopyField } from "../../parts/copy-field";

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
