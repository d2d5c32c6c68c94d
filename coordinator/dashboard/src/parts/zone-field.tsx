// Field for the name of a time zone.

import { Field } from "./field";

export function ZoneField({ zone, isFixed = false }: { zone: string; isFixed?: boolean }) {
  return (
    <>
      <Field
        label="Time zone"
        name="timezone"
        required
        readOnly={isFixed}
        list="time-zones"
        defaultValue={zone}
        placeholder="Europe/Berlin"
      />
      <datalist id="time-zones">
        {Intl.supportedValuesOf("timeZone").map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}
