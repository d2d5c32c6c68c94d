// Tidemark over gRPC: sends events as rows, queries, and subscribes.
//
// Copy the parts that you need. They implement the protocol correctly, and nothing else:
//
// * A batch keeps its identity (producer id and sequence number) in every retry, so it counts once.
// * Temporary refusals are retried after the delay that the node requests.
// * Rejected events are reported one by one, and not sent again.
// * A subscription that breaks resumes from its latest answer.

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { checkServerIdentity } from "node:tls";
import { fileURLToPath } from "node:url";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const PROTO = fileURLToPath(new URL("../../../proto/proto", import.meta.url));
// Counts stay below 2^53, up to which JavaScript's numbers are exact.
const LOADED = loadSync(["tidemark/v1/services.proto", "tidemark/v1/live.proto"], {
  includeDirs: [PROTO], keepCase: false, longs: Number, enums: String, defaults: true, arrays: true, oneofs: true,
});
/** @type {any} */
const PACKAGES = grpc.loadPackageDefinition(LOADED);
export const { Ingest, Analytics } = PACKAGES.tidemark.v1;

// Well below the limits of a batch, 4 MiB and 65,536 events.
const BATCH_BYTES = 1 << 20;
const BATCH_EVENTS = 10_000;
// Timeout of a call, and the range of delays between retries if the server names none, all in milliseconds.
const CALL_MS = 10_000;
const [FIRST_DELAY_MS, LONGEST_DELAY_MS] = [100, 5_000];
// Temporary errors. All others would occur again in a retry.
const TRANSIENT_ERRORS = [grpc.status.UNAVAILABLE, grpc.status.DEADLINE_EXCEEDED, grpc.status.RESOURCE_EXHAUSTED];
// Answers may exceed gRPC's default limit of 4 MiB.
const OPTIONS = { "grpc.max_receive_message_length": 64 << 20, "grpc.keepalive_time_ms": 20_000 };

// Returns a client of a service at `http://host:port` or `https://host:port`. With https, an authority in the file `ca` must have signed
// the server's certificate (default: TIDEMARK_CA, then Node.js's own list).
export function connect(Service, address, ca = process.env.TIDEMARK_CA) {
  const [scheme, target] = address.split("://");
  if (scheme === "http" && target) return new Service(target, grpc.credentials.createInsecure(), OPTIONS);
  if (scheme !== "https" || !target) throw new Error(`${address} is not http://host:port or https://host:port`);
  const host = new URL(address).hostname.replace(/^\[|\]$/g, "");
  const verify = { checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate) };
  // gRPC sends the host as the server's name, and Node.js refuses an IP address there.
  const options = isIP(host) ? { ...OPTIONS, "grpc.ssl_target_name_override": "address.invalid" } : OPTIONS;
  return new Service(target, grpc.credentials.createSsl(ca ? readFileSync(ca) : null, null, null, verify), options);
}

// Returns the metadata of a call, with the token if there is one.
export function credentials(token = process.env.TIDEMARK_TOKEN) {
  const metadata = new grpc.Metadata();
  if (token) metadata.set("authorization", `Bearer ${token}`);
  return metadata;
}

// Returns the delay after `failures` successive failures: the one that the failed call requests, or an increasing one.
function delayAfter(error, failures) {
  const [asked] = error?.metadata?.get("grpc-retry-pushback-ms") ?? [];
  return asked === undefined ? Math.min(FIRST_DELAY_MS * 2 ** failures, LONGEST_DELAY_MS) : Number(asked);
}

const passes = (error) => TRANSIENT_ERRORS.includes(error.code);
const deadline = () => ({ deadline: Date.now() + CALL_MS });
const wordOf = (name, prefix) => name.slice(prefix.length).toLowerCase();

// Returns an upper bound of an event's size in bytes.
const sizeOf = (event) => Buffer.byteLength(JSON.stringify(event)) + 64;

// Splits events into batches. The same events, producer and first number give the same batches, which count once.
export function* batchesOf(events, producer, firstSeq, sealedAtMs) {
  let [seq, batch, size] = [firstSeq, [], 0];
  for (const event of events) {
    const eventSize = sizeOf(event);
    if (batch.length > 0 && (size + eventSize > BATCH_BYTES || batch.length === BATCH_EVENTS)) {
      yield { producer, seq, sealedAtMs, events: batch };
      [seq, batch, size] = [seq + 1, [], 0];
    }
    batch.push(event);
    size += eventSize;
  }
  if (batch.length > 0) yield { producer, seq, sealedAtMs, events: batch };
}

// Result of sending events. Each event is accepted, rejected, or part of a batch that was refused permanently.
export class Outcome {
  accepted = 0;
  // Accepted events that an earlier copy of their batch had delivered.
  duplicate = 0;
  // Number of events by reason, and the first few of them.
  rejected = {};
  rejectedAt = [];
  // Batches that were refused permanently: `{ seq, reason, message }`.
  refused = [];
  // Number of events by dimension or value that the schema does not have. These events count.
  ignored = {};
  // Number of retries.
  repeats = 0;

  add(ack) {
    this.accepted += ack.accepted;
    this.duplicate += ack.duplicate;
    for (const { index, reason: name } of ack.rejected) {
      const reason = wordOf(name, "REASON_");
      this.rejected[reason] = (this.rejected[reason] ?? 0) + 1;
      if (this.rejectedAt.length < 20) this.rejectedAt.push({ seq: ack.seq, index, reason });
    }
    for (const { name, events } of ack.ignored) this.ignored[name] = (this.ignored[name] ?? 0) + events;
    if (ack.refused) {
      const reason = wordOf(ack.refused.reason, "REFUSAL_REASON_");
      this.refused.push({ seq: ack.seq, reason, message: ack.refused.message });
    }
  }
}

// Sends up to a few dozen batches until all are acknowledged, and returns the outcome of their events.
//
// Throws if batches are not acknowledged in time, or fail permanently. Such batches may or may not be counted: send the same ones again
// later.
export async function send(ingest, batches, { metadata = credentials(), giveUpAfterMs = 60_000, outcome = new Outcome() } = {}) {
  const end = Date.now() + giveUpAfterMs;
  let [pending, failures] = [[...batches], 0];
  while (pending.length > 0) {
    const { acks, error } = await sendOnce(ingest, pending, metadata);
    if (error && !passes(error)) throw error;
    let [delayMs, last] = [0, error?.details ?? ""];
    // There is one acknowledgement per batch, in order. The stream may end early. Unacknowledged batches may or may not be counted, so they
    // are sent again, and count once.
    const left = pending.filter((_, index) => {
      const ack = acks[index];
      if (!ack) return true;
      if (!ack.refused || ack.refused.retryAfterMs === 0) {
        outcome.add(ack);
        return false;
      }
      delayMs = Math.max(delayMs, ack.refused.retryAfterMs);
      last = ack.refused.message;
      return true;
    });
    failures = left.length === pending.length ? failures + 1 : 0;
    pending = left;
    if (pending.length > 0) {
      outcome.repeats += pending.length;
      delayMs ||= delayAfter(error, failures);
      if (Date.now() + delayMs > end) {
        throw new Error(`${pending.length} batches were not acknowledged within ${giveUpAfterMs} ms: ${last}`);
      }
      await sleep(delayMs);
    }
  }
  return outcome;
}

function sendOnce(ingest, batches, metadata) {
  return new Promise((resolve) => {
    const acks = [];
    const call = ingest.sendRows(metadata, deadline());
    call.on("data", (ack) => acks.push(ack));
    // The error event precedes the end, and only the first call of `resolve` counts.
    call.on("error", (error) => resolve({ acks, error }));
    call.on("end", () => resolve({ acks }));
    for (const batch of batches) call.write(batch);
    call.end();
  });
}

// Returns the answer to a query. Check its facts: a partial answer names the missing parts.
export async function ask(analytics, query, { metadata = credentials(), giveUpAfterMs = 30_000 } = {}) {
  const end = Date.now() + giveUpAfterMs;
  for (let failures = 0; ; failures++) {
    try {
      return await new Promise((resolve, reject) => {
        analytics.query(query, metadata, deadline(), (error, answer) => (error ? reject(error) : resolve(answer)));
      });
    } catch (error) {
      const delayMs = delayAfter(error, failures);
      if (!passes(error) || Date.now() + delayMs > end) throw error;
      await sleep(delayMs);
    }
  }
}

// Returns the values of a row; null for a missing number.
export const plain = (row) => row.values.map((value) => (value.kind ? value[value.kind] : null));

// Returns the texts at the beginning of a row: its time and groups.
function keyOf(row) {
  const end = row.values.findIndex((value) => value.kind !== "text");
  return row.values.slice(0, end < 0 ? undefined : end).map((value) => `${value.text}\x1f`).join("");
}

// Returns the FNV-1a hash (32 bits) of the key's texts, each followed by a byte 0x1f.
export function classOf(key, classes) {
  let value = 0x811c9dc5;
  for (const byte of Buffer.from(key)) value = Math.imul(value ^ byte, 0x01000193) >>> 0;
  return value % classes;
}

// Applies a change to the rows of the previous answer. docs/live.md describes the rule.
export function applyChange(rows, change) {
  const removed = new Set([...change.gone, ...change.changed.map((placed) => placed.row)].map(keyOf));
  const classes = new Set(change.replaced?.classes);
  const next = rows.filter((row) => {
    const key = keyOf(row);
    return !removed.has(key) && !(change.replaced && classes.has(classOf(key, change.replaced.of)));
  });
  const placed = [...change.added, ...change.changed].sort((a, b) => a.at - b.at);
  for (const { at, row } of placed) next.splice(at, 0, row);
  return next;
}

// Yields the current answer after each change: `{ columns, rows, facts }`. If the stream breaks, it resumes from the latest answer. It ends
// when the caller stops iterating.
export async function* subscribe(analytics, query, { everyMs = 1_000, metadata = credentials() } = {}) {
  let [columns, rows, resume, failures] = [[], [], "", 0];
  while (true) {
    const call = analytics.subscribe({ subscriptions: [{ query, everyMs, resume }] }, metadata);
    let failed;
    try {
      for await (const update of call) {
        const { facts } = update[update.kind];
        if (update.kind === "answer") ({ columns, rows } = update.answer);
        else rows = applyChange(rows, update.change);
        [resume, failures] = [update.resume, 0];
        yield { columns, rows: rows.map(plain), facts };
      }
    } catch (error) {
      if (!passes(error)) throw error;
      failed = error;
    } finally {
      // Ignores the error that is caused by cancelling the call.
      call.on("error", () => {});
      call.cancel();
    }
    await sleep(delayAfter(failed, ++failures));
  }
}
