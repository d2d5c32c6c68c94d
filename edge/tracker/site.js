// Name of the site whose pages the tracker counts.

export let site;

/** Takes the given name, or else that of the host. */
export function nameSite(given) {
  site = given || location.hostname.replace(/^www\./, "");
}
