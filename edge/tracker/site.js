// Name of the site whose pages the tracker counts.

export let site;

/** Takes the given name, or else that of the host. */
export function nameSite(given) {
  site = given || withoutWww(location.hostname);
}

/** @param {string} host */
export function withoutWww(host) {
  return host.replace(/^www\./, "");
}

/** Returns the number that stands for the site in an edge's settings: FNV-1a, like `site_hash` in src/api/tracker.rs. */
export function siteHash() {
  const name = withoutWww(site.trim().toLowerCase());
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return hash >>> 0;
}
