// A WordPress shop with the code of docs/woocommerce.md. Apache with ModSecurity stands before both the site and the edge, as at many hosts.

import { once } from "node:events";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Recipe } from "../shops/recipe.mjs";
import { SITE } from "../world.mjs";
import { EDGE, HOME, forward, freePort } from "./proxied-world.mjs";
import { PLUGIN, PLUGIN_PATH, WordPressWorld } from "./wordpress-world.mjs";

export const recipe = new Recipe("woocommerce");
const [PROXY, EXEMPTION] = recipe.blocks("apache");
const MODULES = ["mpm_event", "authz_core", "proxy", "proxy_http", "unique_id", "security2"];

export class WooCommerceWorld extends WordPressWorld {
  async startShop() {
    this.apachePort = await freePort();
    // PHP cannot resolve the name of the site.
    this.edgeForServer = `http://localhost:${this.apachePort}/r`;
    await this.startWordPress(`${this.edgeForServer}/v1/collect`);
    cpSync(new URL("woocommerce.php", import.meta.url), join(this.root, PLUGIN_PATH, "../woocommerce.php"));
    this.writePlugin();
    await this.php(`
      update_option('show_avatars', 0);
      update_option('permalink_structure', '/%postname%/');
      delete_option('rewrite_rules');
      wp_insert_post(['post_type' => 'page', 'post_title' => 'Checkout', 'post_status' => 'publish', 'post_content' => '[woocommerce_checkout]']);`);
  }

  writePlugin(attributes = "") {
    const tracker = PLUGIN.replaceAll(EDGE, `${HOME}/r`).replace("<script async", `<script async ${attributes}`);
    writeFileSync(join(this.root, PLUGIN_PATH), tracker + recipe.blocks("php")[0].replaceAll(EDGE, this.edgeForServer));
  }

  /** Starts Apache with Debian's settings of ModSecurity. Only a level above the default gets the exemption of the page. */
  async startApache(paranoiaLevel) {
    const recommended = readFileSync("/etc/modsecurity/modsecurity.conf-recommended", "utf8")
      .replaceAll(/^Sec(Audit|TmpDir|DataDir|StatusEngine).*/gm, "")
      .replace("unicode.mapping", "/etc/modsecurity/unicode.mapping");
    const settings = `
      ${MODULES.map((name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`).join("\n")}
      ServerName localhost
      Listen 127.0.0.1:${this.apachePort}
      User nobody
      Group nogroup
      DefaultRuntimeDir .
      PidFile apache.pid
      ErrorLog apache.log
      ${recommended}
      SecRuleEngine On
      SecStatusEngine Off
      SecAction "id:900000,phase:1,pass,nolog,setvar:tx.paranoia_level=${paranoiaLevel}"
      ${paranoiaLevel > 1 ? EXEMPTION : ""}
      Include /usr/share/modsecurity-crs/owasp-crs.load
      ${PROXY.replace("127.0.0.1:8200", this.edge.address)}
      ProxyPass / http://${this.phpAddress}/\n`;
    writeFileSync(join(this.folder, "apache.conf"), settings);
    writeFileSync(join(this.folder, "apache.log"), "");
    // With -X, Apache is a single process, and leaves no workers behind.
    await this.startServer("apache2", ["-X", "-d", this.folder, "-f", "apache.conf"], { host: "127.0.0.1", port: this.apachePort });
    this.apache = this.children.at(-1);
  }

  async stopApache() {
    if (this.apache?.kill("SIGKILL")) await once(this.apache, "exit");
  }

  /** Returns the rules that have matched since Apache started, each with its path. */
  alarms() {
    const log = readFileSync(join(this.folder, "apache.log"), "utf8");
    return [...log.matchAll(/\[id "(\d+)"\].*\[uri "(.*?)"\]/g)].map(([, rule, path]) => `${rule} ${path}`);
  }

  /** With a subdomain and `data-storage`, the tracker sets its cookie. */
  sites() {
    return `${SITE}=${HOME},${SITE}=https://blog.${SITE}`;
  }

  limits() {
    return [...super.limits(), "--trusted-proxies", "1"];
  }

  serve(request, reply) {
    forward(request, reply, `127.0.0.1:${this.apachePort}`);
  }
}
