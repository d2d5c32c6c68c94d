// The site's own staff: the switch that leaves a browser out, and the start of the overlay. The dashboard opens a page with a command after #.

import { load, save } from "./device.js";
import { exists } from "./elements.js";

const IGNORE = "tidemark_ignore";

function notify(text) {
  const notice = Object.assign(document.createElement("output"), { textContent: `Tidemark: ${text}`, popover: "" });
  document.documentElement.append(notice);
  if (notice.showPopover) notice.showPopover();
}

/** Carries out the command in the address. Returns true if this tab is for the overlay. */
export function obeyDashboard(script) {
  const [, command] = /^#tidemark-(count|ignore|overlay)$/.exec(location.hash) || [];
  // An editor may pass the address on to readers.
  if (command) history.replaceState(history.state, "", location.href.split("#")[0]);
  if (command === "overlay" || window.name === "tidemark-overlay") {
    const failed = () => notify("use the overlay's bookmark on this page.");
    try {
      // An opener policy takes the opener away, and Trusted Types forbid the script.
      window.tidemarkDashboard = { window: window.opener.window, address: script.dataset.dashboard.trim() };
      document.documentElement.append(Object.assign(document.createElement("script"), { nonce: script.nonce, onerror: failed, src: new URL("overlay.js", script.src) }));
    } catch (_) {
      failed();
    }
    return true;
  }
  if (command) {
    // A driven browser counts only with the value false. Others need nothing on the device.
    save(IGNORE, command === "ignore" || (navigator.webdriver ? false : undefined));
    notify(load(IGNORE) ? "this browser is not counted." : "this browser is counted.");
  }
}

/** Returns true if a program drives the browser, and has not asked to be counted. */
export function isDriven() {
  return navigator.webdriver && load(IGNORE) !== false;
}

/** Returns true if the switch is set, or if WordPress shows the toolbar of a person who can write. */
export function isStaff() {
  return load(IGNORE) || exists("#wp-admin-bar-new-post");
}
