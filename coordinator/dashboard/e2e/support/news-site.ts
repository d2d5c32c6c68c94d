// A news site with the tracker, served over HTTPS for browser tests.

import { execFileSync } from "node:child_process";
import { type IncomingMessage, type ServerResponse, request } from "node:http";
import { type Server, createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { type Browser, chromium } from "@playwright/test";
import { fullBrowser } from "./browser";
import { SITE } from "./cluster";

export const HOME = `https://${SITE}/`;
export const FOREIGN = "https://foreign.example/";
/** Stories that the homepage has at first, and those that it adds when the reader scrolls. */
const STORIES = 12;
const LAZY_STORIES = 4;

/** A headless browser would count as a bot. */
const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const POLICY = "default-src 'none'; script-src 'nonce-n'; style-src 'nonce-n'; connect-src 'self'";
/** No script may load another one. */
const STRICTEST = `${POLICY}; require-trusted-types-for 'script'`;
const STYLE = `body { margin: 0; font: 18px/1.35 Georgia, serif; color: #222 } a { color: inherit; text-decoration: none }
  header { position: sticky; top: 0; padding: 24px 6%; background: #f3efe6; font-size: 26px }
  li { padding: 44px 0; border-bottom: 1px solid #ddd; list-style: none } ul { margin: 0; padding: 0 6% }
  .grid { display: grid; grid-template-columns: repeat(3, 1fr); gap: 8px } .grid h2 { margin: 0; font-size: 16px } .picture { display: block; height: 20px; background: #ccd }
  .dense a { display: block; font-size: 14px; line-height: 1.2 } .dense .full { text-align: justify; text-align-last: justify }`;
const LAZY_LIST = `new IntersectionObserver(([end], observer) => {
  if (!end.isIntersecting) return;
  observer.disconnect();
  for (let n = ${STORIES + 1}; n <= ${STORIES + LAZY_STORIES}; n++) {
    document.querySelector("ul").appendChild(document.createElement("li")).append(Object.assign(document.createElement("a"), { href: "/story/" + n, textContent: "Story " + n }));
  }
}).observe(document.querySelector("footer"));`;

/**
 * Page with a tight grid of stories 1 to 6, each with a picture, and a dense list of stories 5 to 12. Stories 9 and 10
 * fill their lines.
 */
function frontPage(): string {
  const link = (n: number, name = "") =>
    `<a class="${name}" href="/item/${n}">${name === "picture" ? "" : `Item ${n} ${"is big news ".repeat(2 + (n % 4))}`}</a>`;
  const cards = [1, 2, 3, 4, 5, 6].map((n) => `<div>${link(n, "picture")}<h2>${link(n)}</h2></div>`);
  const list = [5, 6, 7, 8, 9, 10, 11, 12].map((n) => link(n, n === 9 || n === 10 ? "full" : ""));
  return `<div class="grid">${cards.join("")}</div><div class="dense">${list.join("")}</div>`;
}

export class NewsSite {
  /** Number of requests that a click on the homepage has caused, by path. */
  readonly followed = new Map<string, number>();
  /** HTML that a test has written, by path. */
  readonly ownPages = new Map<string, string>();
  isStrictest = false;
  namesDashboard = true;
  openerPolicy = "unsafe-none";
  private readonly server: Server;

  private constructor(
    private readonly edge: string,
    private readonly dashboard: string,
  ) {
    const flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout - -subj /CN=test".split(
      " ",
    );
    const pem = execFileSync("openssl", flags, { stdio: ["ignore", "pipe", "ignore"] });
    this.server = createServer({ key: pem, cert: pem }, (asked, reply) => this.serve(asked, reply));
  }

  static async start(edge: string, dashboard: string): Promise<NewsSite> {
    const site = new NewsSite(edge, dashboard);
    await new Promise<void>((resolve) => site.server.listen(0, "127.0.0.1", resolve));
    return site;
  }

  /** Starts a browser that reaches this server under every host name. */
  launchBrowser(): Promise<Browser> {
    const { port } = this.server.address() as AddressInfo;
    const options = fullBrowser(
      `--host-resolver-rules=MAP * 127.0.0.1:${port}, EXCLUDE 127.0.0.1`,
      "--ignore-certificate-errors",
      "--no-proxy-server",
      `--user-agent=${AGENT}`,
    );
    return chromium.launch(options);
  }

  end(): void {
    this.server.closeAllConnections();
    this.server.close();
  }

  private serve(asked: IncomingMessage, reply: ServerResponse): void {
    const { method, headers, url = "" } = asked;
    if (url.startsWith("/r/")) {
      const passed = request(`http://${this.edge}${url.slice(2)}`, {
        method,
        headers: { ...headers, "x-forwarded-for": "203.0.113.7" },
      });
      passed.on("response", (answer) => answer.pipe(reply.writeHead(answer.statusCode ?? 502, answer.headers)));
      asked.pipe(passed.on("error", () => reply.destroy()));
      return;
    }
    const path = url.replace(/\?.*/, "");
    // Browsers mark a reload with this header.
    if (
      headers.referer === HOME &&
      headers["sec-fetch-mode"] === "navigate" &&
      headers["cache-control"] !== "max-age=0"
    ) {
      this.followed.set(path, (this.followed.get(path) ?? 0) + 1);
    }
    reply.setHeader("cross-origin-opener-policy", this.openerPolicy);
    reply.writeHead(path === "/gone" ? 404 : 200, {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": this.isStrictest ? STRICTEST : POLICY,
    });
    reply.end(
      headers.host === SITE
        ? (this.ownPages.get(path) ?? this.page(path))
        : "<!doctype html><title>Another site</title>",
    );
  }

  private page(path: string): string {
    const stories = Array.from(
      { length: STORIES },
      (_, n) =>
        `<li><a href="/story/${n + 1}?from=home">Story ${n + 1} has a headline that fills the line of a phone</a>`,
    );
    const content =
      path === "/"
        ? `<ul>${stories.join("")}</ul><footer>End</footer><script nonce="n">${LAZY_LIST}</script>`
        : path === "/front"
          ? frontPage()
          : "<p>Text";
    return `<!doctype html><meta name="viewport" content="width=device-width"><title>${path === "/" ? "The Post" : `Story ${path.slice(7)}`}</title>
      <style nonce="n">${STYLE}</style><script nonce="n" async src="/r/s.js" data-site="${SITE}" ${this.namesDashboard ? `data-dashboard="${this.dashboard}"` : ""}></script>
      <header><a href="/">The Post</a></header>${content}`;
  }
}
