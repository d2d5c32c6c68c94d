// Fields of one event. Dimensions and values have the names that senders and queries use.

import { readableList } from "../../text/names";
import "./events.css";

export type EventField = [name: string, value: string];

export function sentFields({ dimensions, values }: Record<"dimensions" | "values", object>): EventField[] {
  const sent = [...Object.entries(dimensions).sort(), ...Object.entries(values).sort()];
  return sent.map(([name, value]) => [name, readableList(String(value))]);
}

export function EventFields({ fields }: { fields: EventField[] }) {
  const filled = fields.filter(([, value]) => value !== "");
  return (
    <dl class="event-fields">
      {filled.map(([name, value], at) => (
        <div key={at}>
          <dt>{name}</dt>
          <dd>
            <bdi>{value}</bdi>
          </dd>
        </div>
      ))}
    </dl>
  );
}
