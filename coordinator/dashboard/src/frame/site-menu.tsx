// Menu that chooses a site, all sites, or a saved group.

import { useState } from "preact/hooks";
import { Select } from "../parts/select";
import type { Address } from "../state/address";
import { isList, sitesTitle, splitSites } from "../state/groups";
import type { Navigate } from "../state/hooks";
import { readerFilters } from "../state/readers";
import { findView, toAddress, useSavedViews } from "../state/saved-views";
import { useSharedLink } from "../state/shared-link";
import { listedSites } from "../state/sites";

interface Props extends Pick<Address, "site" | "where"> {
  sites: readonly string[];
  navigate: Navigate;
}

export function SiteMenu({ site, where, sites, navigate }: Props) {
  const link = useSharedLink();
  const [wasOpened, setOpened] = useState(false);
  const { views: groups } = useSavedViews("*", isList(site) || (wasOpened && sites.length > 1));
  const group = findView(groups, site, where) ?? findView(groups, site, {});
  const names = link ? splitSites(link.site) : listedSites(sites);
  const all = link?.site ?? "*";
  const unlisted = group || ["", all, ...names].includes(site) ? [] : [site];
  const choices = [...unlisted, ...names, ...(names.length > 1 || site === all ? [all] : [])];
  if (choices.length === 0) return null;

  function choose(value: string) {
    const chosen = groups.find(({ id }) => groupValue(id) === value);
    const change = (address: Address) =>
      chosen ? toAddress(chosen) : { site: value, where: readerFilters(address.where) };
    navigate((address) => ({ ...change(address), all: false, search: "" }));
  }

  return (
    <div class="site control">
      <Select
        id="site"
        label="Site"
        options={[
          ...choices.map((name) => [name, sitesTitle(name)] as const),
          ...groups.map(({ id, name }) => [groupValue(id), name] as const),
        ]}
        value={group ? groupValue(group.id) : site}
        onOpen={() => setOpened(true)}
        onChoose={choose}
      />
    </div>
  );
}

/** No site has a slash in its name. */
function groupValue(id: string): string {
  return `group/${id}`;
}
