// Runs docs/stripe.md with Stripe's own library, against an imitation of its API and its webhooks.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import Stripe from "stripe";
import { HOME, eventually } from "../real/proxied-world.mjs";
import { Recipe } from "./recipe.mjs";
import { DAY_MS, ShopWorld, html } from "./shop-world.mjs";

const recipe = new Recipe("stripe");
const SECRET = "whsec_only-for-tests";

// The library's build for Bun, Deno and Cloudflare Workers. As an ES module it would replace the cryptography of the build for Node.js.
const require = createRequire(import.meta.url);
const WorkerStripe = require(join(dirname(require.resolve("stripe")), "stripe.cjs.worker.js"));

let world;
let server;
let stripe;
let workerStripe;

class StripeShop extends ShopWorld {
  mode = "payment";
  /** Checkout Sessions by the id of their payment. */
  sessions = new Map();
  /** Payment intents by id. */
  payments = new Map();

  /** A single node accepts older events than a cluster does. */
  schema() {
    return ["--accept-late", "48h"];
  }

  async respond(request) {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname === "/checkout") return server.checkout(request, stripe, { mode: this.mode });
    if (pathname === "/v1/checkout/sessions") return this.createSession(await request.formData());
    if (pathname === "/v1/invoice_payments") {
      const { hasInvoice, metadata } = this.sessions.get(searchParams.get("payment[payment_intent]"));
      const invoice = searchParams.get("expand[0]") === "data.invoice" ? { parent: { subscription_details: { metadata } } } : "in_1";
      return Response.json({ object: "list", data: hasInvoice ? [{ invoice }] : [] });
    }
    if (pathname.startsWith("/v1/payment_intents/")) {
      const id = pathname.split("/").pop();
      const { mode, metadata } = this.sessions.get(id);
      return Response.json({ ...this.payments.get(id), metadata: mode === "payment" ? metadata : {} });
    }
    return html(pathname.startsWith("/pay/") ? "Stripe's page" : recipe.blocks("html")[0]);
  }

  createSession(form) {
    const mode = form.get("mode");
    const metadata = {};
    for (const [name, value] of form) {
      const [, field, key] = name.match(/^(\w+)\[metadata\]\[(\w+)\]$/) ?? [];
      if (!key) continue;
      assert.equal(field, { payment: "payment_intent_data", subscription: "subscription_data" }[mode]);
      assert.ok(value.length <= 500, "Stripe refuses a longer value");
      metadata[key] = value;
    }
    const id = `pi_${randomUUID()}`;
    this.sessions.set(id, { mode, metadata, hasInvoice: false });
    return Response.json({ url: `${HOME}/pay/${id}` });
  }

  /** Creates the invoice of a subscription, which Checkout does only after the payment. Returns the invoice payment. */
  createInvoice({ id, amount, currency }) {
    this.sessions.get(id).hasInvoice = true;
    return { id: `inpay_${randomUUID()}`, status: "paid", amount_paid: amount, currency, payment: { type: "payment_intent", payment_intent: id } };
  }
}

before(async () => {
  world = await StripeShop.start();
  await world.startBrowser();
  server = await world.importServer(recipe.blocks("js")[0]);
  const options = { protocol: "http", host: "127.0.0.1", port: new URL(world.origin).port, telemetry: false };
  stripe = new Stripe("sk_test_only-for-tests", options);
  workerStripe = new WorkerStripe("sk_test_only-for-tests", options);
});

after(() => world?.end());

function paymentAt(url, amount, currency) {
  const payment = { id: url.split("/").pop(), status: "succeeded", amount, amount_received: amount, currency };
  world.payments.set(payment.id, payment);
  return payment;
}

async function buy(path, amount, currency, { mode = "payment", referrer } = {}) {
  world.mode = mode;
  const page = await world.arrive(path, referrer);
  await page.waitForFunction(() => document.forms[0].visit.value);
  await page.click("button");
  await page.waitForURL("**/pay/*");
  return paymentAt(page.url(), amount, currency);
}

function refund(payment, amount, status = "succeeded") {
  return { id: `re_${randomUUID()}`, payment_intent: payment.id, currency: payment.currency, amount, status };
}

async function deliver(type, object, { previous, daysAgo = 0, secret = SECRET, client = stripe } = {}) {
  const created = Math.floor((Date.now() - daysAgo * DAY_MS) / 1000);
  const payload = JSON.stringify({ id: `evt_${randomUUID()}`, object: "event", type, created, data: { object, previous_attributes: previous } });
  const headers = secret ? { "Stripe-Signature": stripe.webhooks.generateTestHeaderString({ payload, secret }) } : {};
  return server.webhook(new Request(HOME, { method: "POST", headers, body: payload }), client, SECRET);
}

const paid = (payment, options) => deliver("payment_intent.succeeded", payment, options);

/** Each test has currencies of its own. */
function expectRevenue(row) {
  return eventually(async () => (await recipe.revenue(world.http)).filter((other) => other[1] === row[1]), [row]);
}

test("a payment and its partial refunds count once for their source, in any order", async () => {
  const payment = await buy("/lamp", 1999, "eur", { referrer: "https://www.google.com/" });
  const refunds = [refund(payment, 500), refund(payment, 500)];
  for (const one of [...refunds, ...refunds]) {
    assert.equal((await deliver("refund.created", one)).status, 200);
    assert.equal((await paid(payment)).status, 200);
  }
  await expectRevenue(["Google", "EUR", 1, 999]);
});

test("a refund of a subscription counts only at the moment of its success", async () => {
  const payment = await buy("/join?utm_source=spring", 5000, "gbp", { mode: "subscription" });
  world.createInvoice(payment);
  await paid(payment);
  await deliver("refund.updated", refund(payment, 1), { previous: { destination_details: {} } });
  for (const [amount, status] of [[20, "failed"], [300, "succeeded"]]) {
    const pending = refund(payment, amount, "pending");
    await deliver("refund.created", pending);
    await deliver("refund.updated", { ...pending, status }, { previous: { status: "pending" } });
  }
  await expectRevenue(["spring", "GBP", 1, 4700]);
});

test("a subscription keeps its source if its invoice follows the webhook of its payment", async () => {
  const payment = await buy("/join?utm_source=letter", 900, "dkk", { mode: "subscription" });
  assert.equal((await paid(payment)).status, 200);
  assert.equal((await deliver("invoice_payment.paid", world.createInvoice(payment))).status, 200);
  await expectRevenue(["letter", "DKK", 1, 900]);
});

test("the webhook of an invoice reports the whole payment once, and nothing if the invoice was paid outside Stripe", async () => {
  const payment = await buy("/join?utm_source=radio", 900, "nok", { mode: "subscription" });
  const invoicePayment = { ...world.createInvoice(payment), amount_paid: 400 };
  const outside = { ...invoicePayment, payment: { type: "payment_record", payment_record: "pr_1" } };
  for (const object of [outside, invoicePayment]) assert.equal((await deliver("invoice_payment.paid", object)).status, 200);
  await expectRevenue(["radio", "NOK", 1, 900]);
  await paid(payment);
  // The refund shows that the copy before it has been handled.
  await deliver("refund.created", refund(payment, 100));
  await expectRevenue(["radio", "NOK", 1, 800]);
});

test("a payment counts with the library's build for Bun, Deno and Cloudflare Workers", async () => {
  assert.throws(() => workerStripe.webhooks.generateTestHeaderString({ payload: "{}", secret: SECRET }), /synchronous context/);
  const payment = await buy("/lamp?utm_source=poster", 600, "pln");
  assert.equal((await paid(payment, { client: workerStripe })).status, 200);
  await expectRevenue(["poster", "PLN", 1, 600]);
});

test("the log has the cause of a refused webhook", async (t) => {
  const log = t.mock.method(console, "error", () => {});
  for (const client of [stripe, workerStripe]) assert.equal((await paid({}, { secret: "whsec_wrong", client })).status, 400);
  assert.equal(log.mock.callCount(), 2);
  for (const call of log.mock.calls) assert.match(call.arguments.join(" "), /No signatures found/);
});

test("a visit that exceeds one value of metadata keeps its source", async () => {
  const payment = await buy(`/${"long-".repeat(100)}?utm_source=summer`, 700, "chf");
  assert.ok(world.sessions.get(payment.id).metadata.tidemark_2);
  await paid(payment);
  await expectRevenue(["summer", "CHF", 1, 700]);
});

test("amounts have the units of ISO 4217", async () => {
  for (const [currency, amount, revenue] of [["jpy", 1200, 1200], ["isk", 50000, 500], ["mga", 9000, 900000]]) {
    await paid(await buy("/lamp?utm_source=autumn", amount, currency));
    await expectRevenue(["autumn", currency.toUpperCase(), 1, revenue]);
  }
});

test("a retry counts after an outage of three days, and a later one does not count again", async () => {
  const payment = await buy("/lamp?utm_source=winter", 800, "sek");
  assert.equal((await world.duringOutage(() => paid(payment, { daysAgo: 3 }))).status, 503);
  await paid(payment, { daysAgo: 3 });
  await paid(payment, { daysAgo: 5 });
  await expectRevenue(["winter", "SEK", 1, 800]);
});

test("payments without a usable visit count without a source, but only with the right signature", async (t) => {
  t.mock.method(console, "error", () => {});
  for (const [visit, secret, status] of [["", "whsec_wrong", 400], ["", "", 400], ["", SECRET, 200], ["x".repeat(3000), SECRET, 200], ["no visit", SECRET, 200]]) {
    const redirect = await server.checkout(new Request(HOME, { method: "POST", body: new URLSearchParams({ visit }) }), stripe, { mode: "payment" });
    // The edge would hold a fresh order for the browser's copy.
    assert.equal((await paid(paymentAt(redirect.headers.get("location"), 300, "usd"), { secret, daysAgo: 0.1 })).status, status);
  }
  await expectRevenue(["", "USD", 3, 900]);
});
