// Polls and streams, with a clock that the tests move.

import { mock } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { expect, test } from "@playwright/test";
import { keepOpen } from "../../src/live/keep-open";
import { DONE, poll } from "../../src/live/poll";

const page = Object.assign(new EventTarget(), { hidden: false });

test.beforeAll(() => {
  Object.assign(globalThis, { document: page, addEventListener: page.addEventListener.bind(page) });
});
test.afterAll(() => {
  for (const name of ["document", "addEventListener"]) Reflect.deleteProperty(globalThis, name);
});

/** Replaces the timers only within the body of a test, because Playwright needs real ones around it. */
function withClock(body: () => Promise<void>): () => Promise<void> {
  return () => {
    mock.timers.enable({ apis: ["setTimeout"] });
    return body().finally(() => mock.timers.reset());
  };
}

async function pass(ms: number): Promise<void> {
  await settle();
  mock.timers.tick(ms);
  await settle();
}

function setHidden(hidden: boolean): void {
  page.hidden = hidden;
  page.dispatchEvent(new Event("visibilitychange"));
}

/** Keeps a stream open, and records what happens to it. */
function record(open: (signal: AbortSignal) => AsyncIterable<string>) {
  const log: string[] = [];
  const stop = keepOpen({
    open,
    onMessage: (message) => log.push(message),
    onLost: () => log.push("lost"),
    onRefused: () => log.push("refused"),
  });
  return { stop, news: () => log.splice(0) };
}

async function* hanging(signal: AbortSignal): AsyncIterable<string> {
  yield "first";
  await new Promise((resolve) => signal.addEventListener("abort", resolve));
  yield "too late";
}

test(
  "a poll waits for its pause and for a visible page, until it is done",
  withClock(async () => {
    let attempts = 0;
    poll(async () => (++attempts < 3 ? 100 : DONE), { onlyVisible: true });
    await pass(99);
    expect(attempts).toBe(1);
    await pass(1);
    expect(attempts).toBe(2);
    setHidden(true);
    await pass(1_000);
    expect(attempts).toBe(2);
    setHidden(false);
    expect(attempts).toBe(3);
    await pass(1_000);
    expect(attempts).toBe(3);
  }),
);

test(
  "the pauses of a stream grow to five seconds, and start again after a message",
  withClock(async () => {
    const messages: string[] = [];
    const { stop, news } = record(async function* () {
      yield* messages.splice(0);
    });
    for (const pauseMs of [500, 1_000, 2_000, 4_000, 5_000, 5_000]) {
      await pass(0);
      expect(news()).toEqual(["lost"]);
      await pass(pauseMs - 1);
      expect(news()).toEqual([]);
      await pass(1);
    }
    messages.push("back");
    await pass(5_000);
    await pass(500);
    expect(news()).toEqual(["lost", "back", "lost", "lost"]);
    stop();
  }),
);

test(
  "a stream is opened again after silence or a visit to another page, but not after its stop",
  withClock(async () => {
    const { stop, news } = record(hanging);
    await pass(24_999);
    expect(news()).toEqual(["first"]);
    await pass(1);
    await pass(500);
    expect(news()).toEqual(["lost", "first"]);
    page.dispatchEvent(new Event("pagehide"));
    await pass(500);
    expect(news()).toEqual(["lost", "first"]);
    stop();
    await pass(60_000);
    expect(news()).toEqual([]);
  }),
);
