// Comparisons with the usual. Their scripts are loaded together, when the first one is shown.

export { DayPanel } from "./day-panel";
export { StoryPanel } from "./story-panel";
