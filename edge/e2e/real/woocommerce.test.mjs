// Runs docs/woocommerce.md in Chromium, with a real WordPress behind a real firewall. woocommerce.php imitates the shop.

import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, describe, test } from "node:test";
import { SITE, until } from "../world.mjs";
import { Browser } from "./browser.mjs";
import { HOME, eventually } from "./proxied-world.mjs";
import { WooCommerceWorld, recipe } from "./woocommerce-world.mjs";

let world;
let browser;

const hasCookie = (name) => browser.evaluate((name) => document.cookie.includes(`${name}=`), name);
const thank = (order) => browser.goto(`${HOME}/checkout/order-received/${order}/?key=wc_order_k7Pq2LmX9aBc4`);
const setStatus = (order, status) => world.php(`wc_get_order(${order})->update_status('${status}');`);
const refund = (order, amount) => world.php(`echo wc_create_refund(['order_id' => ${order}, 'amount' => '${amount}'])->id;`);
const runActions = async () => JSON.parse(await world.php("echo json_encode(run_scheduled_actions());"));

/** Another source starts another visit. */
async function arrive(source) {
  await browser.goto(`${HOME}/hello-world/?utm_source=${source}`);
  await browser.send("DELETE", "/cookie/tidemark_checkout");
  await eventually(() => world.query({ measures: ["views"], filters: [{ dimension: "source", in: [source] }] }), [[1]]);
}

/** Returns the id of the new order. */
async function placeOrder(fields) {
  const post = async (fields) => (await fetch("/checkout/", { method: "POST", body: new URLSearchParams(fields) })).text();
  const id = await browser.evaluate(post, { checkout: "classic", status: "processing", ...fields });
  assert.match(id, /^\d+$/);
  return id;
}

async function buy(source, fields) {
  await arrive(source);
  await browser.goto(`${HOME}/checkout/`);
  await until("the checkout has the visit", () => hasCookie("tidemark_checkout"));
  return placeOrder(fields);
}

/** Each test has a currency of its own. */
function expectRevenue(row) {
  return eventually(async () => (await recipe.revenue(world.http)).filter((other) => other[1] === row[1]), [row]);
}

async function reportsOrder() {
  await browser.find("body.page");
  return (await browser.texts("script")).some((code) => code.includes('tidemark("purchase"'));
}

describe("WooCommerce", () => {
  before(async () => {
    world = await WooCommerceWorld.start();
    await world.startShop();
    browser = await Browser.start("chromium", world);
  });

  beforeEach(async () => {
    await world.stopApache();
    await world.startApache(1);
  });

  afterEach(() => assert.deepEqual(world.alarms().filter((alarm) => !alarm.endsWith("/control")), []));

  after(async () => {
    try {
      await browser?.end();
    } finally {
      await world?.end();
    }
  });

  test("the browser and the server count once, and each partial refund lowers the order's source", async () => {
    const order = await buy("spring", { total: "19.99", currency: "EUR" });
    await thank(order);
    await expectRevenue(["spring", "EUR", 1, 1999]);
    await thank(order);
    await setStatus(order, "completed");
    assert.deepEqual(await runActions(), { ran: 1, waiting: 0 });
    await world.php(`do_action('woocommerce_order_refunded', ${order}, ${await refund(order, "5.00")});`);
    await refund(order, "5.00");
    assert.deepEqual(await runActions(), { ran: 3, waiting: 0 });
    await expectRevenue(["spring", "EUR", 1, 999]);
  });

  test("a bank transfer counts when it is paid, with its source, and through an outage", async () => {
    const order = await buy("summer", { total: "1200.00", currency: "JPY", checkout: "blocks", status: "on-hold" });
    await thank(order);
    assert.equal(await reportsOrder(), false);
    await arrive("later");
    await setStatus(order, "processing");
    await world.stopApache();
    assert.deepEqual(await runActions(), { ran: 1, waiting: 1 });
    await world.startApache(1);
    assert.deepEqual(await runActions(), { ran: 1, waiting: 0 });
    await expectRevenue(["summer", "JPY", 1, 1200]);
  });

  test("an express payment gets its source from the confirmation, and is not sent again days later", async () => {
    await arrive("autumn");
    const order = await placeOrder({ total: "4.125", currency: "KWD" });
    await thank(order);
    assert.equal(await reportsOrder(), true);
    await runActions();
    await expectRevenue(["autumn", "KWD", 1, 4125]);
    await world.php(`$order = wc_get_order(${order}); $order->created -= 3 * DAY_IN_SECONDS; $order->save();`);
    await thank(order);
    assert.equal(await reportsOrder(), false);
    const retry = `try { do_action('tidemark_send', ${order}, ${order}, time() - 3 * DAY_IN_SECONDS); } catch (Exception $error) { echo $error->getMessage(); }`;
    assert.match(await world.php(retry), /^Not sent/);
  });

  test("an order without a visit counts, and the refund of an unpaid one does not", async () => {
    await browser.goto(`${HOME}/sample-page/`);
    await browser.send("POST", "/cookie", { cookie: { name: "tidemark_checkout", value: "damaged" } });
    await refund(await placeOrder({ total: "7.00", currency: "USD", status: "on-hold" }), "7.00");
    await placeOrder({ total: "3.00", currency: "USD", status: "completed" });
    assert.deepEqual(await runActions(), { ran: 1, waiting: 0 });
    await expectRevenue(["", "USD", 1, 300]);
  });

  test("a buyer with the tracker's cookie passes paranoia level 2, which refuses a cookie of JSON", async () => {
    const cookie = `control=${encodeURIComponent('{"steps":[],"id":"a","type":"new"}')}`;
    const control = async () => (await fetch(`http://localhost:${world.apachePort}/control`, { headers: { cookie } })).status;
    assert.equal(await control(), 404);
    await world.stopApache();
    await world.startApache(2);
    assert.equal(await control(), 403);
    world.writePlugin("data-storage");
    const order = await buy("winter", { total: "50.00", currency: "GBP" });
    assert.ok(await hasCookie(`tidemark_${SITE}`));
    await thank(order);
    await expectRevenue(["winter", "GBP", 1, 5000]);
    await refund(order, "50.00");
    assert.deepEqual(await runActions(), { ran: 2, waiting: 0 });
    await expectRevenue(["winter", "GBP", 1, 0]);
  });
});
