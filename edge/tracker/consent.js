// Decides if a reader may be counted.

import { load } from "./device.js";
import { isStaff } from "./editors.js";

export const CONSENT = "tidemark_consent";

export const asksNotToBeTracked = () => navigator.doNotTrack === "1" || window.doNotTrack === "1" || navigator.globalPrivacyControl;

/**
 * Returns false for the site's staff, and for a reader who has refused or has yet to agree.
 * @param {boolean} needsConsent
 * @param {unknown} [answer] The reader's answer, if the device does not have it.
 */
export function isCounted(needsConsent, answer = load(CONSENT)) {
  return !isStaff() && (needsConsent ? !!answer : answer !== false);
}
