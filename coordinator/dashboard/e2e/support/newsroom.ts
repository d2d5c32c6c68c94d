// A small newspaper whose numbers are known by hand. Its time zone is chosen so that it is about noon.

import { type Event, SITE, TestCluster } from "./cluster";
import { AT_NOON } from "./noon";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

type Dimensions = Record<string, string>;

function repeat(count: number, event: Event): Event[] {
  return Array.from({ length: count }, (_, n) => ({ ...event, visitor: `${event.visitor} ${n}` }));
}

function story(title: string, author: string, section: string, tag: string, published: number): Dimensions {
  return { title, author, section, tag, published_at: new Date(published).toISOString().replace(/\.\d+/, "") };
}

/**
 * Today: 88 views of stories that are read now, 221 of older pages and 6 of /thanks, by 309 visitors.
 * Six of them subscribe, one twice. The same weekdays before had 1,000 (last week), 110, 100, 90 and 80 views.
 */
function events(now: number): Event[] {
  const bridge = story("Bridge closes", "Ann Lee", "News", "traffic", now - 70 * MINUTE);
  const budget = story(
    "Where the budget goes",
    "Ann Lee\u001fBo Chen",
    "Politics",
    "money\u001fschools",
    now - 70 * MINUTE,
  );
  const derby = story("Derby ends level", "Cy Diaz", "Sport", "football", now - 70 * MINUTE);
  const from = (source: string, entry: string) => ({
    source,
    channel: "link",
    visit_source: source,
    visit_entry: entry,
    reader: "anonymous",
    visitor_type: "new",
    country: "DE",
    device: "mobile",
  });
  const loyal = { reader: "subscriber", visitor_type: "returning", loyalty: "loyal" };
  const buy = (
    visitor: string,
    visit_story: string,
    visit_source: string,
    visit_entry: string,
    currency = "EUR",
  ): Event[] => {
    const thanks = {
      url: "/thanks",
      visitor,
      time: now - 40 * MINUTE,
      dimensions: { channel: "internal", device: "mobile", visit_story, visit_source, visit_entry },
    };
    return [
      thanks,
      {
        ...thanks,
        kind: "subscribe",
        dimensions: { ...thanks.dimensions, currency, plan: visit_story ? "year" : "month" },
        values: { revenue_cents: 990 },
      },
    ];
  };
  const older = (url: string, views: number, published: number) =>
    repeat(views, {
      url,
      visitor: url,
      time: published + 10 * MINUTE,
      dimensions: story(url, "Di Park", "News", "", published),
    });
  return [
    ...repeat(60, {
      url: "/bridge",
      visitor: "bridge",
      time: now,
      dimensions: { ...bridge, ...from("Facebook", "/bridge"), depth_marks: "0-50" },
      values: { engaged_ms: 94_000, load_ms: 800, depth_start: 1, depth_gain: 70 },
    }),
    ...repeat(20, {
      url: "/budget",
      visitor: "budget",
      time: now,
      dimensions: { ...budget, ...from("Google", "/") },
      values: { engaged_ms: 46_000 },
    }),
    ...repeat(8, {
      url: "/derby",
      visitor: "derby",
      time: now,
      dimensions: { ...derby, ...from("Newsletter", "/derby"), ...loyal, previous_url: "/bridge" },
    }),
    // This view proves that the older stories were counted from their start. As a story, it would be their peer only at some hours.
    { url: "/first", visitor: "/first 0", time: now - 8 * HOUR },
    // 10, 12, ... 30 views.
    ...Array.from({ length: 11 }, (_, n) => older(`/older/${n}`, 10 + 2 * n, now - 5 * HOUR)).flat(),
    ...[0, 1, 2].flatMap((n) => buy(`budget ${n}`, "/budget", "Google", "/")),
    ...buy("budget 0", "/budget", "Google", "/").slice(1),
    ...buy("bridge 0", "/bridge", "Facebook", "/bridge"),
    ...buy("bridge 1", "/bridge", "Facebook", "/bridge", "JPY"),
    ...buy("/first 0", "", "", "/"),
    ...repeat(9, {
      url: "/thanks",
      kind: "subscribe",
      visitor: "last week",
      time: now - 7 * DAY - HOUR,
      dimensions: { visit_story: "/derby", visit_entry: "/derby" },
    }),
    ...[14, 21, 28].flatMap((days) =>
      repeat(24, { url: "/thanks", kind: "subscribe", visitor: "earlier", time: now - days * DAY - HOUR }),
    ),
    // The first day of the site does not count.
    ...[1_000, 110, 100, 90, 80, 70].flatMap((views, week) =>
      repeat(views, { url: "/", visitor: "earlier", time: now - 7 * (week + 1) * DAY - HOUR }),
    ),
  ];
}

/** Starts a cluster with the newspaper's events, and the goal "Subscriptions". */
export async function startNewsroom(): Promise<TestCluster> {
  const cluster = await TestCluster.single(
    "--accept-late",
    "50d",
    ...AT_NOON,
    "--add-measures",
    "purchases=count(subscribe)",
  );
  await cluster.send(events(Date.now()));
  const reply = await fetch(cluster.url(`/v1/goals?site=${SITE}`), {
    method: "POST",
    body: JSON.stringify({ name: "Subscriptions", kind: "subscribe" }),
  });
  if (reply.ok) return cluster;
  await cluster.end();
  throw new Error(`the goal was refused with status ${reply.status}`);
}
