// Chromium, Firefox or WebKit under W3C WebDriver, the one protocol that Debian's builds of all three support.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { PATIENCE_MS, until } from "../world.mjs";
import { freePort } from "./proxied-world.mjs";

/** Headless Chromium names itself in its user agent, and would count as a bot. */
const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const CHROMIUM_FLAGS = ["--headless", `--user-agent=${AGENT}`, "--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];
if (process.getuid() === 0) CHROMIUM_FLAGS.push("--no-sandbox");

const FIREFOX_PREFERENCES = {
  "app.normandy.enabled": false,
  "app.update.disabledForTesting": true,
  "datareporting.healthreport.uploadEnabled": false,
  "datareporting.usage.uploadEnabled": false,
  "extensions.update.enabled": false,
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.dns.disabled": true,
  "network.proxy.allow_bypass": false,
  "network.proxy.failover_direct": false,
  "toolkit.telemetry.unified": false,
};

const manualProxy = (address) => ({ proxyType: "manual", httpProxy: address, sslProxy: address });

const ENGINES = {
  chromium: {
    driver: "chromedriver",
    flags: [],
    capabilities: (proxy) => ({ proxy: manualProxy(proxy), "goog:chromeOptions": { binary: process.env.CHROMIUM ?? "/usr/bin/chromium", args: CHROMIUM_FLAGS } }),
  },
  firefox: {
    driver: "geckodriver",
    flags: ["--host=127.0.0.1", "--websocket-port=0"],
    capabilities: (proxy) => ({ proxy: manualProxy(proxy), "moz:firefoxOptions": { binary: "/usr/bin/firefox-esr", args: ["-headless"], prefs: FIREFOX_PREFERENCES } }),
  },
  webkit: {
    driver: "WebKitWebDriver",
    flags: ["--host=127.0.0.1"],
    // With the capability `sslProxy`, WebKit would expect TLS from the proxy itself.
    capabilities: (proxy) => ({ "webkitgtk:browserOptions": { args: ["--automation", `--proxy=http://${proxy}`] } }),
    // Xvfb has no GPU and no desktop services. WebKit reports the locale C as en-US, but C.UTF-8 as the invalid language "C".
    env: { LC_ALL: "C", WEBKIT_DISABLE_COMPOSITING_MODE: "1", NO_AT_BRIDGE: "1", GSETTINGS_BACKEND: "memory", DBUS_SESSION_BUS_ADDRESS: "disabled:" },
  },
};

export class Browser {
  /** Starts a browser with a new profile. It reaches only the origins of `world`. */
  static async start(engine, world) {
    const { driver, flags, capabilities, env } = ENGINES[engine];
    const proxy = await world.startProxy();
    const port = await freePort();
    const home = join(world.folder, "home");
    mkdirSync(home);
    // A zone other than UTC reveals times that depend on the reader.
    await world.startServer(driver, [`--port=${port}`, ...flags], { host: "127.0.0.1", port }, { HOME: home, TMPDIR: home, TZ: "Asia/Tokyo", ...env });
    const browser = new Browser();
    browser.url = `http://127.0.0.1:${port}/session`;
    const timeouts = { implicit: PATIENCE_MS, pageLoad: PATIENCE_MS };
    const session = await browser.send("POST", "", { capabilities: { alwaysMatch: { acceptInsecureCerts: true, timeouts, ...capabilities(proxy) } } });
    browser.url += `/${session.sessionId}`;
    browser.version = session.capabilities.browserVersion;
    return browser;
  }

  async send(method, path, parameters) {
    const reply = await fetch(this.url + path, { method, body: JSON.stringify(parameters), headers: { "content-type": "application/json" }, signal: AbortSignal.timeout(3 * PATIENCE_MS) });
    const { value } = await reply.json();
    if (!reply.ok) throw new Error(`${method} ${path} ${JSON.stringify(parameters)}: ${value.error}: ${value.message}`);
    return value;
  }

  end() {
    return this.send("DELETE", "");
  }

  goto(url) {
    return this.send("POST", "/url", { url });
  }

  back() {
    return this.send("POST", "/back", {});
  }

  /** Calls a function in the page, and returns its result. */
  evaluate(callback, ...args) {
    return this.send("POST", "/execute/sync", { script: `return (${callback})(...arguments)`, args });
  }

  texts(selector) {
    return this.evaluate((selector) => [...document.querySelectorAll(selector)].map((element) => element.textContent.trim()), selector);
  }

  /** Waits for an element, and returns its id. A selector that starts with `//` is an XPath. */
  async find(selector) {
    const element = await this.send("POST", "/element", { using: selector.startsWith("//") ? "xpath" : "css selector", value: selector });
    return Object.values(element)[0];
  }

  async click(selector) {
    await this.send("POST", `/element/${await this.find(selector)}/click`, {});
  }

  /** Clicks an element that opens a window, runs `act` in that window, and closes it. */
  async inPopup(selector, act) {
    const opener = await this.send("GET", "/window");
    await this.click(selector);
    const handle = await until("a window opens", async () => (await this.send("GET", "/window/handles")).find((handle) => handle !== opener));
    await this.send("POST", "/window", { handle });
    try {
      await act();
    } finally {
      await this.send("DELETE", "/window");
      await this.send("POST", "/window", { handle: opener });
    }
  }
}
