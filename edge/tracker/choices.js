// The tested headlines that a reader has got in this visit. headlines.js chooses them, and the tracker takes a clicked one into its story.

import { load, save } from "./device.js";
import { withoutWww } from "./site.js";

const CHOICES = "tidemark_headlines";
const CHOICES_LAST_MS = 30 * 60e3;

/**
 * A choice without a label keeps the reader out of its test. It has the time of each event that was sent.
 * @typedef {{ number: number, url: string, label: string, headline_seen?: number, headline_click?: number, headline_read?: number }} Choice
 */

/** @returns {Choice[]} */
export function loadChoices() {
  const stored = load(CHOICES);
  return stored && Date.now() - stored.at < CHOICES_LAST_MS ? stored.choices : [];
}

/**
 * Stores the choices for another half hour, or removes them if there are none. Returns true on success.
 * @param {Choice[]} choices
 */
export function saveChoices(choices) {
  return save(CHOICES, choices.length > 0 ? { at: Date.now(), choices } : undefined);
}

/** Makes the choices last as long as the visit. */
export function renewChoices() {
  const choices = loadChoices();
  if (choices.length > 0) saveChoices(choices);
}

/**
 * Returns the choice with this label, if an event of this kind is its first one.
 * @param {string | undefined} label
 * @param {"headline_seen" | "headline_click" | "headline_read"} kind
 */
export function markFirst(label, kind) {
  const choices = loadChoices();
  const choice = choices.find((each) => each.label === label);
  if (!label || !choice || choice[kind]) return undefined;
  choice[kind] = Date.now();
  return saveChoices(choices) ? choice : undefined;
}

/**
 * Returns true if a link or a location leads to a story. It may have further parameters.
 * @param {{ hostname: string, pathname: string, search: string }} place
 * @param {string} url Whole address of the story.
 */
export function leadsTo(place, url) {
  const story = new URL(url);
  // The case of percent-encoded letters varies.
  const path = ({ hostname, pathname }) => (withoutWww(hostname) + pathname).replace(/\/$/, "").toLowerCase();
  return path(place) === path(story) && [...story.searchParams].every(([name, value]) => new URLSearchParams(place.search).get(name) === value);
}

/** Returns the label of the headline whose click has led to this page. */
export function clickedHeadline() {
  const choice = loadChoices().find((each) => each.headline_click && leadsTo(location, each.url));
  return choice && choice.label;
}
