// Links between views.

import { type Address, formatAddress } from "../state/address";
import type { Navigate } from "../state/hooks";

/**
 * Returns the properties of a link that changes the address without a reload. With a modifier key, the browser opens a
 * new tab.
 */
export function linkTo(address: Address, change: Partial<Address>, navigate: Navigate) {
  return {
    href: location.pathname + formatAddress({ ...address, ...change }),
    onClick: (event: MouseEvent) => {
      if (event.metaKey || event.ctrlKey || event.shiftKey) return;
      event.preventDefault();
      navigate(change);
    },
  };
}
