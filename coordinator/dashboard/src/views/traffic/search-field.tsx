// Field of the search for pages. Its text belongs to the user: the address follows it after a pause.

import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { NARROW, useMedia } from "../../state/hooks";

/** Pause after the last key before a search starts. */
const TYPING_MS = 180;

interface Props {
  /** Search of the address. */
  text: string;
  /** True once the cards above the field have their heights. */
  isSettled: boolean;
  onText: (text: string) => void;
  onEnter: (text: string) => void;
}

export function SearchField({ text, isSettled, onText, onEnter }: Props) {
  const field = useRef<HTMLInputElement>(null);
  const reported = useRef("");
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const isNarrow = useMedia(NARROW);
  useLayoutEffect(() => {
    // The field may be ahead of its own last report. Only another change of the address, such as Back, replaces it.
    if (!field.current || text === reported.current) return;
    clearTimeout(timer.current);
    field.current.value = reported.current = text;
  }, [text]);
  useEffect(() => reveal(field.current), [text, isSettled]);
  useEffect(() => () => clearTimeout(timer.current), []);
  function report(typed: string, listener: (text: string) => void) {
    clearTimeout(timer.current);
    reported.current = typed;
    listener(typed);
  }
  return (
    <input
      ref={field}
      type="search"
      class="search"
      id="search"
      placeholder={isNarrow ? "Find a page" : "Find a page, or paste a link  ( / )"}
      aria-label="Find a page by its headline, any part of its address, or a pasted link"
      autocomplete="off"
      spellcheck={false}
      onInput={({ currentTarget: { value } }) => {
        clearTimeout(timer.current);
        timer.current = setTimeout(() => report(value, onText), TYPING_MS);
      }}
      onKeyDown={({ key, currentTarget }) => key === "Enter" && report(currentTarget.value, onEnter)}
    />
  );
}

/** Scrolls a focused field up if its results would be below the screen, or behind the keyboard of a phone. */
function reveal(field: HTMLInputElement | null): void {
  if (!field || field !== document.activeElement) return;
  const lowest = innerHeight * (matchMedia(NARROW).matches ? 0.25 : 0.7);
  if (field.getBoundingClientRect().top > lowest) field.scrollIntoView({ block: "start" });
}
