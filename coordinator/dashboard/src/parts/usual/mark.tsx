// Verdict against the usual in a few words.

import { exact, percent } from "../../text/format";
import type { MiddleHalf, Standing, Verdict } from "../../queries/usual/curves";

export const VERDICTS: Record<Verdict, string> = {
  above: "Better than usual",
  usual: "As usual",
  below: "Weaker than usual",
  unclear: "Too few to tell",
};

type Format = (value: number) => string;

/** Formats the middle half: "310 to 780". */
export function spanOf({ low, high }: MiddleHalf, format: Format = exact): string {
  return format(low) === format(high) ? format(low) : `${format(low)} to ${format(high)}`;
}

interface Props {
  standing: Standing | undefined;
  format?: Format;
  isLowerBetter?: boolean;
  /** True in a column whose heading names the usual. */
  isShort?: boolean;
}

export function UsualMark({ standing, format = exact, isLowerBetter = false, isShort = false }: Props) {
  if (!standing) return null;
  const { views, median, verdict } = standing;
  const isPlain = verdict === "usual" || verdict === "unclear";
  const isAbove = verdict === "above";
  return (
    <span
      class="mark"
      data-testid="mark"
      data-tone={isPlain ? "plain" : isAbove === isLowerBetter ? "bad" : "good"}
      title={`${format(views)}. Usual: ${spanOf(standing, format)}`}
    >
      {isPlain ? (
        VERDICTS[verdict]
      ) : (
        <>
          <span class="arrow" aria-hidden="true">
            {isAbove ? "▲" : "▼"}{" "}
          </span>
          {isShort
            ? isAbove
              ? "Better"
              : "Weaker"
            : `${median > 0 ? percent(views / median - 1) : ""} ${verdict} usual`}
        </>
      )}
    </span>
  );
}
