// Menu that copies the address of the view: as it is, or with fixed times. It also prints, and opens the dialog for shared links.

import { useState } from "preact/hooks";
import { type Address, formatAddress } from "../state/address";
import { fixedRange, todayOf } from "../state/ranges";
import { lazy } from "../parts/lazy";
import { Icon } from "../parts/icon";
import { Menu } from "../parts/menu";
import type { Schema } from "../state/schema";
import { useIsEditor } from "../state/settings";
import { shownSites, splitSites, withoutSiteFilters } from "../state/groups";

const SharingDialog = lazy(async () => (await import("./sharing")).SharingDialog);

const COPIED_MS = 2_000;

/** Returns the address with dates in place of times that move with the clock. */
function atThisMoment(address: Address): Address {
  return { ...address, range: fixedRange(address.range, todayOf(Date.now() / 1_000)) };
}

interface Props {
  address: Address;
  /** All sites that the person may read. A link names them, so that it never shows a later one. */
  known: readonly string[];
  schema: Schema | undefined;
  hasTimes: boolean;
}

export function Share({ address, known, schema, hasTimes }: Props) {
  const [isCopied, setCopied] = useState(false);
  const [isSharing, setSharing] = useState(false);
  const [uncopied, setUncopied] = useState<{ link: string; source: string }>();
  const listed = splitSites(shownSites(address), known);
  // A group may name a site that has been removed.
  const existing = listed.filter((site) => listed.length === 1 || known.includes(site));
  const { sites, where } = withoutSiteFilters(existing, address.where);
  const site = sites.join(" ");
  const isEditor = useIsEditor(site);
  const source = formatAddress(address);
  const copy = async (target: Address) => {
    const link = location.origin + location.pathname + formatAddress(target);
    try {
      await navigator.clipboard.writeText(link);
      setCopied(true);
      setTimeout(() => setCopied(false), COPIED_MS);
    } catch {
      // Pages served over plain HTTP have no clipboard.
      setUncopied({ link, source });
    }
  };
  return (
    <>
      <Menu id="share" label="Share this view" summary={<Icon name="link" />}>
        <button type="button" onClick={() => void copy(address)}>
          Copy link
        </button>
        {hasTimes && (
          <button
            type="button"
            title="The link has fixed times, so it shows the same period tomorrow"
            onClick={() => void copy(atThisMoment(address))}
          >
            Copy link to this moment
          </button>
        )}
        <button type="button" data-closes onClick={() => print()}>
          Print
        </button>
        {isEditor && site !== "" && (
          <button type="button" class="menu-group" data-closes onClick={() => setSharing(true)}>
            Share with others …
          </button>
        )}
        {uncopied?.source === source && (
          <input
            key={uncopied.link}
            class="field"
            readOnly
            aria-label="Link to copy"
            value={uncopied.link}
            ref={(field) => field?.select()}
          />
        )}
        <span class="muted" role="status">
          {isCopied ? "Copied" : ""}
        </span>
      </Menu>
      {isSharing && (
        <SharingDialog address={{ ...address, site, where }} schema={schema} onClose={() => setSharing(false)} />
      )}
    </>
  );
}
