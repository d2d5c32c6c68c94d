// Plain model of a reader: the credit for each sale of a walk. It knows nothing of posts, edges, markup or referrers.

import { DAY, MINUTE } from "./walk.mjs";

/** Returns the sales of a walk by their ids. */
export function expectedSales({ steps }, site, hasStorage) {
  const sales = {};
  let visit;
  let lastStory;
  for (const { at, link, seen, sale } of steps) {
    if (!link && !seen && !sale) continue;
    const isNewCampaign = link?.campaign && link.campaign !== visit?.campaign;
    if (!visit || at - visit.at > 30 * MINUTE || isNewCampaign) visit = { source: "", campaign: "", entry: "", story: "", ...link };
    visit.at = at;
    if (seen && !seen.isError) visit.entry ||= seen.subdomain ? `http://${seen.subdomain}${site}${seen.path}` : seen.path;
    if (seen?.isStory) {
      visit.story = seen.path;
      lastStory = { at, path: seen.path };
    }
    if (sale) {
      const { source, campaign, entry, story } = visit;
      const recent = hasStorage && at - lastStory?.at <= 30 * DAY ? lastStory.path : "";
      sales[sale.id] ??= [{ source, campaign, entry, story, recent, conversions: 1, cents: sale.cents }];
    }
  }
  return sales;
}

/** Returns the other numbers of a walk. A reader is a new visitor on each day, unless a stay has lasted into it. */
export function expectedTotals(steps) {
  const days = new Set();
  const firstDays = new Map();
  let stay;
  let views = 0;
  for (const { at, seen } of steps.filter(({ seen, sale }) => seen || sale)) {
    const day = Math.floor(at / DAY);
    if (!stay || at - stay.at > 30 * MINUTE) stay = { day: firstDays.get(day) ?? day };
    firstDays.set(day, stay.day);
    stay.at = at;
    if (!seen || seen.isError) continue;
    views++;
    days.add(stay.day);
  }
  return { views, visitors: days.size, gifts: new Set(steps.flatMap(({ gift }) => gift ?? [])).size };
}

/** Returns the numbers of weeks and of months in which a reader has seen a page. Weeks begin on Monday, and 1970 began on a Thursday. */
export function expectedPeriods({ steps }) {
  const times = steps.filter(({ seen }) => seen && !seen.isError).map(({ at }) => at);
  return [times.map((at) => Math.floor((at / DAY + 3) / 7)), times.map((at) => new Date(at).getUTCMonth())].map((periods) => new Set(periods).size);
}
