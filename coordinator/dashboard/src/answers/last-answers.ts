// Keeps answers until the next ones arrive, so that the screen does not flicker when the queries change.

import { useRef } from "preact/hooks";
import type { LiveState } from "../live";

type Answers = LiveState["answers"];

/** Returns the last known answer for each name, while the key is the same. */
export function useLastAnswers(known: LiveState, names: readonly string[], key: string): Answers {
  const kept = useRef<{ key: string; answers: Answers }>({ key, answers: {} });
  if (kept.current.key !== key) kept.current = { key, answers: {} };
  const current = withData(known.answers);
  const answers: Answers = {};
  for (const name of names) answers[name] = kept.current.answers[name] = current[name] ?? kept.current.answers[name];
  return answers;
}

/**
 * Returns the last complete set of answers, with the settings that it belongs to, until all new answers have arrived.
 */
export function useConsistentAnswers<T>(known: LiveState, names: readonly string[], settings: T, key: string) {
  const kept = useRef<{ key: string; answers: Answers; settings: T } | undefined>(undefined);
  const isWhole = names.every((name) => known.answers[name]);
  const answers = withData(known.answers);
  if (kept.current?.key !== key) kept.current = undefined;
  if (isWhole) kept.current = { key, answers, settings };
  const shown = kept.current ?? { answers, settings };
  return { answers: shown.answers, settings: shown.settings, isOld: !isWhole && kept.current !== undefined };
}

/** Returns what a view has to tell about: the newest answer of each query, and the kept one until that arrives. */
export function currentAnswers(known: LiveState, kept: Answers): Answers {
  return { ...kept, ...Object.fromEntries(Object.entries(known.answers).filter(([, answer]) => answer)) };
}

/** Removes answers to which no part of the cluster has contributed. Their zeros would look like numbers. */
function withData(answers: Answers): Answers {
  const hasData = (answer: Answers[string]) =>
    !answer?.facts || answer.facts.complete || answer.facts.shardsAnswered > 0;
  return Object.fromEntries(Object.entries(answers).filter(([, answer]) => hasData(answer)));
}
