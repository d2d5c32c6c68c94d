// Credentials of requests. The browser adds the cookie of the session by itself.

import { Code, ConnectError, type Interceptor } from "@connectrpc/connect";
import type { Filter } from "./request";

/** True if the page was opened through a shared link. Then the address of each request has its secret. */
export const IS_SHARED_PAGE = /\/v1\/shared\/[^/]+\/$/.test(globalThis.location?.pathname ?? "");

/** Filters of that link. They are known before any view shows, and never change. */
export const linkFilters: Filter[] = [];

const UNAUTHENTICATED = "unauthenticated";
const events = new EventTarget();

/** Calls `callback` whenever a call is refused for lack of a session. */
export function onUnauthenticated(callback: () => void): void {
  events.addEventListener(UNAUTHENTICATED, callback);
}

export function notifyUnauthenticated(): void {
  events.dispatchEvent(new Event(UNAUTHENTICATED));
}

/**
 * Returns the header that pages of other origins cannot send. Over plain HTTP, the coordinator recognises its own page
 * by it.
 */
export function authorization(): Record<string, string> {
  return { "x-requested-with": "tidemark" };
}

/** Adds that header to each call. */
export const withSession: Interceptor = (next) => async (request) => {
  for (const [name, value] of Object.entries(authorization())) request.header.set(name, value);
  try {
    const response = await next(request);
    if (!response.stream) return response;
    return { ...response, message: watchMessages(response.message) };
  } catch (error) {
    throw reportUnauthenticated(error);
  }
};

/** Returns the messages of a stream, and reports if it ends with the session. */
async function* watchMessages<T>(messages: AsyncIterable<T>): AsyncIterable<T> {
  try {
    yield* messages;
  } catch (error) {
    throw reportUnauthenticated(error);
  }
}

function reportUnauthenticated(error: unknown): unknown {
  if (ConnectError.from(error).code === Code.Unauthenticated) notifyUnauthenticated();
  return error;
}
