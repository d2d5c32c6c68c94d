// Small icon before a value in a list. Styles draw flags and initials, so that they are not part of the text of the
// page.

import { DataFile, useDataFile } from "../../data/data-file";
import { OTHER } from "../../text/names";
import { countryCode } from "../../text/places";
import "./value-icon.css";

interface Icon {
  values: string[];
  size: number;
  paths: string[];
  colour: string;
}
type IconSet = "marks" | "symbols";

const ICONS = new DataFile<Record<IconSet, Icon[]>>(new URL("../../gen/icons.json", import.meta.url));
const WITH_MARKS = ["source", "visit_source", "referrer", "browser", "os"];
const WITH_SYMBOLS = ["device", "channel", "visit_channel"];
/** Distance from a capital letter to its regional indicator. Fonts draw two indicators as a flag. */
const INDICATOR_OFFSET = 0x1f1e6 - 0x41;

export function ValueIcon({ dimension, value }: { dimension: string; value: string }) {
  if (dimension === "country" || dimension === "subdivision") return <Flag code={countryCode(dimension, value)} />;
  const set = WITH_MARKS.includes(dimension) ? "marks" : WITH_SYMBOLS.includes(dimension) ? "symbols" : undefined;
  if (set === undefined) return null;
  return value === "" || value === OTHER ? <Placeholder /> : <NamedIcon set={set} value={value} />;
}

function Placeholder() {
  return <span class="value-icon is-placeholder" aria-hidden="true" />;
}

function Flag({ code }: { code: string | undefined }) {
  if (code === undefined) return <Placeholder />;
  return (
    <span
      class="value-icon"
      aria-hidden="true"
      data-flag={String.fromCodePoint(...[...code].map((letter) => letter.charCodeAt(0) + INDICATOR_OFFSET))}
    />
  );
}

function NamedIcon({ set, value }: { set: IconSet; value: string }) {
  const { content, hasFailed } = useDataFile(ICONS);
  if (!content && !hasFailed) return <span class="value-icon" aria-hidden="true" />;
  const name = value.toLowerCase().replace(/^www\.|^paid | app$/, "");
  const icon = content?.[set].find(({ values }) => values.includes(name));
  if (!icon) return <Initial name={name} />;
  return (
    <svg
      class="value-icon"
      aria-hidden="true"
      viewBox={`0 0 ${icon.size} ${icon.size}`}
      data-set={set}
      style={{ color: icon.colour }}
    >
      {icon.paths.map((path) => (
        <path key={path} d={path} />
      ))}
    </svg>
  );
}

function Initial({ name }: { name: string }) {
  const initial = /[\p{L}\p{N}]/u.exec(name)?.[0];
  if (initial === undefined) return <Placeholder />;
  let hue = 0;
  for (const letter of name) hue = (hue * 31 + letter.charCodeAt(0)) % 360;
  return <span class="value-icon" aria-hidden="true" data-initial={initial} style={`--hue:${hue}`} />;
}
