// Explanations for empty lists, and for dimensions that no view of a site has.

import type { Filters } from "../state/address";
import { type Range, during } from "../state/ranges";

export function nothingCounted({ where, range, isPage }: { where: Filters; range: Range; isPage?: boolean }): string {
  const isFiltered = Object.keys(where).some((condition) => !isPage || condition !== "url");
  return `Nothing ${isFiltered ? "matches the filter" : "was counted"} ${during(range)}.`;
}

const NO_CAMPAIGNS = "No campaigns. Links that are tagged with the name of a campaign show here.";
const NO_LINKS = "No links from other sites.";

export const MISSING: Record<string, string> = {
  country: "No countries yet. The tracker and imported logs find them, except for readers in private networks.",
  subdivision: "No states or provinces. Your administrator can turn them on: see “Count places” in the manual.",
  city: "No cities. Your administrator can turn them on: see “Count places” in the manual.",
  campaign: NO_CAMPAIGNS,
  visit_campaign: NO_CAMPAIGNS,
  section: "No sections yet. The tracker finds them in pages that name their section for search engines.",
  author: "No authors yet. The tracker finds them in pages that name their authors for search engines.",
  tag: "No tags yet. The tracker finds them in pages that name their keywords for search engines.",
  story_age: "No stories yet. The tracker finds them by their time of publication.",
  story_length: "No lengths yet. The tracker counts the words of pages that have a time of publication.",
  title: "No headlines yet. The tracker sends the title of each page; access logs have none.",
  reader:
    "Your pages do not say who is a subscriber. Your developer can add that: see the page about readers in the manual.",
  visitor_type:
    "This site does not tell new readers from returning ones, because it stores nothing on their devices. See the page about readers in the manual.",
  loyalty: "No reader is loyal yet. That takes visits on five days.",
  referrer: NO_LINKS,
  referrer_url: NO_LINKS,
};
