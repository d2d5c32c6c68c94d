// Properties that TypeScript's own types of browsers lack. `.ci/lint` checks the tracker with them.
interface Window {
  // The tracker's function, or the queue that a page defines before the tracker has loaded.
  tidemark?: ((...call: never[]) => unknown) & { q?: never[][]; site?: string };
  doNotTrack?: string;
  // The dashboard that the overlay asks. The tracker or the bookmarklet sets it.
  tidemarkDashboard?: { window: Window | null; address: string };
}
interface Navigator {
  globalPrivacyControl?: boolean;
}
interface Document {
  prerendering?: boolean;
}
interface SVGScriptElement {
  src: string;
}
// A story whose links get other headlines. A headline without a text is the link's own, and one without a label is not counted.
interface HeadlineTest {
  number: number;
  url: string;
  title: string;
  headlines: { text: string; label: string; share: number }[];
}
// The edge wraps its scripts in a function with this parameter (src/api/tracker.rs, src/api/headlines.rs).
declare const edgeSettings: { honorsDoNotTrack: boolean; sitesWithSubdomains?: number[]; tests?: HeadlineTest[] };
