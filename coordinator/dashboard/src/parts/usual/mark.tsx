// Verdict against the usual in a few words.

import type { Standing, Verdict } from "../../queries/usual";
import { capital, exact, fine, percent } from "../../text/format";

export const VERDICTS: Record<Verdict, string> = {
  better: "Better than usual",
  usual: "As usual",
  weaker: "Weaker than usual",
  unclear: "Too few to tell",
};

type Format = (value: number) => string;

/** Formats the usual range: "310 to 780". */
export function spanOf({ low, high }: Standing, format: Format = exact): string {
  return format(low) === format(high) ? format(low) : `${format(low)} to ${format(high)}`;
}

/** The top stories of a large site are all better than usual, so a list says by how much: "3.2 ×". */
function shortVerdict(verdict: Verdict, factor: number): string {
  return verdict === "better" && Number.isFinite(factor) ? `${fine(factor)} ×` : capital(verdict);
}

interface Props {
  standing: Standing | undefined;
  format?: Format;
  /** True in a column whose heading names the usual. */
  isShort?: boolean;
}

export function UsualMark({ standing, format = exact, isShort = false }: Props) {
  if (!standing || standing.value === null) return null;
  const { value, median, verdict } = standing;
  const isPlain = verdict === "usual" || verdict === "unclear";
  const isAbove = value > median;
  return (
    <span
      class="mark"
      data-testid="mark"
      data-tone={isPlain ? "plain" : verdict === "weaker" ? "bad" : "good"}
      title={`${format(value)}. Usual: ${spanOf(standing, format)}`}
    >
      {isPlain ? (
        VERDICTS[verdict]
      ) : (
        <>
          <span class="arrow" aria-hidden="true">
            {isAbove ? "▲" : "▼"}{" "}
          </span>
          {isShort
            ? shortVerdict(verdict, value / median)
            : `${median > 0 ? percent(value / median - 1) : ""} ${isAbove ? "above" : "below"} usual`}
        </>
      )}
    </span>
  );
}
