// A new shared link and its line for embedding, ready to copy.

import { useEffect, useRef } from "preact/hooks";
import { SERVER } from "../../live";
import { hasFewReaders, hasMinutes } from "../../queries/few-readers";
import { type Address, formatAddress, parseAddress, toWhere } from "../../state/address";
import { rangeOf, todayOf } from "../../state/ranges";
import { VIEW_TRAITS, isInLink } from "../views";
import type { SharedLink } from "./requests";
import { CopyField } from "../../parts/copy-field";
import { sitesTitle } from "../../state/groups";

export function MadeLink({
  address,
  link,
  path,
  onDone,
}: {
  address: Address;
  link: SharedLink;
  path: string;
  onDone: () => void;
}) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => box.current?.querySelector("button")?.focus(), []);
  const url = SERVER + path.slice(1) + firstScreen(address, link);
  const frame = Object.assign(document.createElement("iframe"), {
    src: url,
    title: `Live traffic of ${sitesTitle(address.site)}`,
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

/** Returns the maker's view and range, as far as the link can show them. The link has the site and the filters itself. */
function firstScreen({ view, range, url, versus }: Address, link: SharedLink): string {
  const { hasRange } = VIEW_TRAITS[view];
  const isShared = isInLink(view, { showsGoals: link.goals });
  const where = toWhere(link.filters);
  const start = { ...parseAddress(""), url, view: isShared && hasRange ? view : "traffic" } satisfies Address;
  const now = Date.now() / 1_000;
  if (hasFewReaders(where) && (!hasRange || hasMinutes(rangeOf(range, todayOf(now)), now))) return formatAddress(start);
  return hasRange ? formatAddress({ ...start, range, versus }) : "";
}
