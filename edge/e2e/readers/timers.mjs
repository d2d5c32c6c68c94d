// Clock of a page, which moves only when the test says so.

/** Replaces the time and the timers of a window, and gives it `setTime`. Chromium gets the text of this function, so it uses nothing outside. */
export function installTimers(window, start) {
  const timers = new Map();
  let now = start;
  let lastId = 0;
  window.Date = class extends Date {
    static now = () => now;
    constructor(time = now) {
      super(time);
    }
  };
  window.performance.now = () => now - start;
  window.setTimeout = (act, ms = 0) => {
    timers.set(++lastId, { id: lastId, at: now + Math.ceil(ms), act });
    return lastId;
  };
  window.clearTimeout = (id) => timers.delete(id);
  // The tracker measures engaged time also when a page is left.
  window.setInterval = () => {};
  window.setTime = (time, firesTimers) => {
    // Edges get the posts at the new time, so timers of a long pause fire at its end.
    now = Math.max(now, time - 3_000);
    while (firesTimers) {
      const [next] = [...timers.values()].sort((one, other) => one.at - other.at);
      if (!next || next.at > time) break;
      timers.delete(next.id);
      now = Math.max(now, next.at);
      next.act();
    }
    now = time;
  };
}
