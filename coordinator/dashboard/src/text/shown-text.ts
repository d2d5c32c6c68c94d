// Texts of senders, as people see them. common/model/src/data/text.rs has the same rule.
//
// Values in filters and saved files stay as they were sent.

import type { VNode } from "preact";

/** Ends of lines and tabs stay, because HTML shows them as spaces except in examples of code. */
const CONTROLS = /[^\P{Cc}\n\t]/gu;
/** An isolate around plain text, or else a direction mark. A `bdi` element alone does not hold: U+2069 closes it. */
const MARKS = /(\u2068[^\p{Bidi_Control}\u2028\u2029]*\u2069)|\p{Bidi_Control}/gu;

/** Returns a text without the characters that break a line or change the direction of the words after it. */
export function shownText(text: string): string {
  return text
    .replaceAll(CONTROLS, " ")
    .replaceAll(MARKS, "$1")
    .replaceAll(/[\u2028\u2029]/g, " ");
}

/** Applies `shownText` to all that an element shows. As Preact's hook for new elements, it covers every view. */
export function cleanElement(element: VNode): void {
  const props: Record<string, unknown> = element.props;
  // Preact also calls the hook for text nodes, whose parents are clean already.
  if (typeof props !== "object" || props === null) return;
  for (const name of typeof element.type === "string" ? ["children", "title", "aria-label"] : ["children"]) {
    if (name in props) props[name] = cleaned(props[name]);
  }
}

function cleaned(content: unknown): unknown {
  if (typeof content === "string") return shownText(content);
  return Array.isArray(content) ? content.map(cleaned) : content;
}
