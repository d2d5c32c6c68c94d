// Events view: single events as they arrive, for developers who build a tracker.

import { useMemo, useState } from "preact/hooks";
import type { StoredEvent } from "../../gen/tidemark/v1/stored_events_pb";
import { useLive } from "../../live";
import { readerNotice, readerQueries } from "../../queries/readers";
import { applicableFilters } from "../../frame/views";
import { filtersOf } from "../../queries";
import { useScope } from "../../queries/scope";
import { readableUrl } from "../../text/names";
import { exact } from "../../text/format";
import { useFocusFallback } from "../../parts/changes/focus";
import { Field } from "../../parts/field";
import { Problems, Refusal, type ViewProps, useConnectionReport } from "../../parts/problems";
import { linkTo } from "../../parts/link";
import { useToday } from "../../state/hooks";
import { during, rangeOf } from "../../state/ranges";
import { dateAfter, siteFormat } from "../../state/zone";
import { type EventField, EventFields, sentFields } from "./fields";
import { type EventsRequest, MAX_EVENTS, useEvents } from "./follow";
import { LeaveOutOrder } from "./leave-out";

/** Events that the stream begins with. */
const FIRST_EVENTS = 100;
/** Days that the search for an id covers. Nodes keep single events for as long by default. */
const ORDER_DAYS = 30;
const TIME = { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3 } as const;
const DAY_AND_TIME = { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit" } as const;
const MOMENT = { ...TIME, day: "numeric", month: "short", year: "numeric" } as const;

interface Fields {
  url: string;
  kind: string;
  visitor: string;
  order: string;
  /** Empty for the events that arrive now. */
  day: string;
}

const NO_FIELDS: Fields = { url: "", kind: "", visitor: "", order: "", day: "" };

export function EventsView({ address, schema, navigate, onConnection }: ViewProps) {
  const { site, where } = address;
  const [fields, setFields] = useState({ ...NO_FIELDS, kind: address.kind });
  /** Texts of the fields before they are applied. Each arriving event renders the form again. */
  const [typed, setTyped] = useState(fields);
  const [opened, setOpened] = useState<{ event: StoredEvent; request: EventsRequest }>();
  const today = useToday();
  const range = address.kind !== "" && fields.day + fields.order === "" ? rangeOf(address.range, today) : undefined;
  const request = useMemo((): EventsRequest => {
    const filters = filtersOf(applicableFilters(address)).map(({ rowsOf: _, ...filter }) => filter);
    if (fields.url !== "") filters.push({ dimension: "url", in: [fields.url] });
    if (fields.kind !== "") filters.push({ dimension: "kind", in: [fields.kind] });
    const day = fields.day !== "" && { from: fields.day, to: dateAfter(fields.day, 1), limit: MAX_EVENTS };
    const period = range && { from: range.from, to: range.to, limit: MAX_EVENTS };
    const order = fields.order !== "" && { order: fields.order, from: `-${ORDER_DAYS}d`, to: "now" };
    return { site, filters, visitor: fields.visitor, limit: FIRST_EVENTS, ...period, ...order, ...day };
  }, [site, where, fields, range?.name]);
  const { events, leftOut, missing, error, connection, loadOlder } = useEvents(request);
  useConnectionReport(connection, onConnection);
  // Arrivals must not push the opened event out of the list: its dialog may have typed text.
  const kept = opened?.request === request && !events?.some(({ id }) => id === opened.event.id) ? [opened.event] : [];
  const scope = useScope({ ...address, range: "24h" }, schema);
  const told = useLive(readerQueries(scope));
  const searched =
    fields.day !== "" ? "of this day" : fields.order !== "" ? `of the last ${ORDER_DAYS} days` : range && during(range);
  const type = (name: keyof Fields, value: string) => setTyped((typed) => ({ ...typed, [name]: value }));
  const set = (name: keyof Fields, value: string) => {
    type(name, value.trim());
    setFields((fields) => ({ ...fields, [name]: value.trim() }));
  };
  return (
    <div class="view" data-testid="events-view">
      <div class="url-head">
        <h1>Events</h1>
        <span class="muted">
          {searched ? `${searched}, the newest first` : "as they arrive, and the newest of the last hour"}
        </span>
        {range && (
          <a class="small-button" {...linkTo(address, { kind: "" }, navigate)}>
            Show them as they arrive
          </a>
        )}
      </div>
      <Problems notice={readerNotice(scope, told.answers)} reported={{}} />
      <form class="fields" aria-label="Filter events" onSubmit={(event) => event.preventDefault()}>
        {(["url", "kind", "visitor", "order"] as const).map((name) => (
          <Field
            key={name}
            label={{ url: "Page", kind: "Kind", visitor: "Visitor", order: "Id of an order" }[name]}
            name={name}
            value={typed[name]}
            placeholder={{ url: "/pricing", kind: "view", visitor: "as sent, or its hash", order: "as sent" }[name]}
            onInput={(event) => type(name, event.currentTarget.value)}
            onChange={(event) => set(name, event.currentTarget.value)}
          />
        ))}
        <Field
          label="Earlier day"
          type="date"
          min="2000-01-01"
          max="2099-12-31"
          onChange={({ currentTarget }) => currentTarget.validity.valid && set("day", currentTarget.value)}
        />
      </form>
      {error !== undefined && <Refusal title="These events cannot be shown." reason={error} />}
      {missing.length > 0 && (
        <div class="band" data-kind="partial" role="status" data-testid="partial">
          <b>Some events are missing.</b>
          <span>{missing.join("; ")}</span>
        </div>
      )}
      {leftOut > 0 && (
        <p class="muted" role="status">
          {exact(leftOut)} more events arrived than can be shown. Filter them to see each.
        </p>
      )}
      {error === undefined && (
        <section class="panel" aria-label="Events">
          {events === undefined && <p role="status">Loading …</p>}
          {events?.length === 0 && searched && <p role="status">No stored event {searched} matches.</p>}
          {events?.length === 0 && !searched && (
            <p role="status" class="waiting">
              No event of the last hour matches. The next one appears here.
            </p>
          )}
          <ol class="events">
            {[...(events ?? []), ...kept].map((event) => (
              <EventEntry
                key={event.id}
                stored={event}
                withSite={site === "*"}
                withDay={range !== undefined}
                isOpened={opened?.event.id === event.id}
                onToggle={() => setOpened(opened?.event.id === event.id ? undefined : { event, request })}
                onVisitor={(visitor) => set("visitor", visitor)}
              />
            ))}
          </ol>
          {loadOlder && <OlderButton onClick={loadOlder} />}
        </section>
      )}
    </div>
  );
}

function OlderButton({ onClick }: { onClick: () => void }) {
  return (
    <button ref={useFocusFallback()} type="button" class="small-button" onClick={onClick}>
      Show older events
    </button>
  );
}

interface EntryProps {
  stored: StoredEvent;
  withSite: boolean;
  withDay: boolean;
  isOpened: boolean;
  onToggle: () => void;
  onVisitor: (visitor: string) => void;
}

function EventEntry({ stored, withSite, withDay, isOpened, onToggle, onVisitor }: EntryProps) {
  const { event, id } = stored;
  if (!event) return null;
  const visitor = event.visitorHash === 0n ? "" : event.visitorHash.toString(16).padStart(16, "0");
  const details = `event-${id}`;
  return (
    <li data-testid="event" data-url={event.url} data-kind={event.kind}>
      <button
        type="button"
        class="event"
        aria-expanded={isOpened}
        aria-controls={isOpened ? details : undefined}
        onClick={onToggle}
      >
        <time dateTime={new Date(Number(event.timeMs)).toISOString()}>
          {siteFormat(withDay ? DAY_AND_TIME : TIME).format(Number(event.timeMs))}
        </time>
        <span class="event-kind">
          <bdi>{event.kind}</bdi>
        </span>
        <span class="event-url">
          <bdi>{(withSite ? event.site : "") + readableUrl(event.url)}</bdi>
        </span>
        {stored.late && <span class="muted">late</span>}
      </button>
      {isOpened && (
        <div class="event-details" id={details}>
          <EventFields fields={fieldsOf(stored, visitor)} />
          {visitor !== "" && (
            <button type="button" class="small-button" onClick={() => onVisitor(visitor)}>
              Only this visitor
            </button>
          )}
          <LeaveOutOrder stored={stored} />
        </div>
      )}
    </li>
  );
}

/** Returns all fields of an event by their title. */
function fieldsOf(stored: StoredEvent, visitor: string): EventField[] {
  const { event, sealedAtMs, commit, committedAtMs, handedOn, id } = stored;
  if (!event) return [];
  const moment = (ms: bigint) => siteFormat(MOMENT).format(Number(ms));
  const committed = committedAtMs > 0n ? `commit ${commit}, ${moment(committedAtMs)}` : `commit ${commit}`;
  return [
    ["Site", event.site],
    ["Page", event.url],
    ["Kind", event.kind],
    ["Time", moment(event.timeMs)],
    ["Visitor", visitor === "" ? "none" : visitor],
    ...sentFields(event),
    ["Properties", event.properties],
    ["Sent", moment(sealedAtMs)],
    ["Stored", commit > 0n ? committed : "counted, not committed yet"],
    ...handedOn.map(({ destination, atMs }): EventField => [`Exported to ${destination}`, moment(atMs)]),
    ["Id", id],
  ];
}
