// A WordPress site with its default theme and the plug-in of docs/wordpress.md.
//
// The site is a copy of the folder TIDEMARK_WORDPRESS. It runs on PHP's web server, with MariaDB on a Unix socket.

import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { SITE } from "../world.mjs";
import { EDGE, HOME, ProxiedWorld, forward, freePort } from "./proxied-world.mjs";

const run = promisify(execFile);
/** The documentation, with the two names that a user replaces. */
const GUIDE = readFileSync(new URL("../../../docs/wordpress.md", import.meta.url), "utf8").replaceAll("https://edge.example.com", EDGE).replaceAll("example.com", SITE);
export const PLUGIN = GUIDE.match(/```php\n(.*?)```/s)[1];
export const PLUGIN_PATH = GUIDE.match(/`(wp-content\/.*?\.php)`/)[1];

const configuration = (socket, allowedUrl) => `<?php
define('DB_HOST', 'localhost:${socket}');
define('DB_NAME', 'wordpress');
define('DB_USER', 'root');
define('DB_PASSWORD', '');
define('DB_CHARSET', 'utf8mb4');
define('WP_HOME', '${HOME}');
define('WP_SITEURL', '${HOME}');
define('WP_CONTENT_DIR', __DIR__ . '/wp-content');
define('AUTOMATIC_UPDATER_DISABLED', true);
define('DISABLE_WP_CRON', true);
// Unlike WP_HTTP_BLOCK_EXTERNAL, this filter also blocks requests to the site's own host name.
$block = fn ($reply, $request, $url) => $url === '${allowedUrl}' ? $reply : new WP_Error('blocked', 'No requests in tests');
$wp_filter['pre_http_request'][10][] = ['function' => $block, 'accepted_args' => 3];
function wp_mail() { return true; }
$_SERVER['HTTPS'] = 'on';
$_SERVER['HTTP_HOST'] = '${SITE}';
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
`;

export class WordPressWorld extends ProxiedWorld {
  /** `allowedUrl` is the only address to which WordPress may send requests. */
  async startWordPress(allowedUrl = "") {
    this.root = join(this.folder, "wordpress");
    cpSync(process.env.TIDEMARK_WORDPRESS, this.root, { recursive: true });
    writeFileSync(join(this.root, "wp-config.php"), configuration(await this.startDatabase(), allowedUrl));
    const install = "require ABSPATH . 'wp-admin/includes/upgrade.php'; wp_install('The Harbour Post', 'admin', 'admin@shop.example', false);";
    await this.php(install, "define('WP_INSTALLING', true);");
    mkdirSync(join(this.root, PLUGIN_PATH, ".."), { recursive: true });
    writeFileSync(join(this.root, PLUGIN_PATH), PLUGIN);
    const port = await freePort();
    this.phpAddress = `127.0.0.1:${port}`;
    // PHP would not see a changed plug-in for two seconds.
    await this.startServer("php", ["-d", "opcache.revalidate_freq=0", "-S", this.phpAddress, "-t", this.root], { host: "127.0.0.1", port });
  }

  /** Starts MariaDB with an empty database, and returns the path of its socket. */
  async startDatabase() {
    const data = join(this.folder, "database");
    const path = join(this.folder, "database.sock");
    mkdirSync(join(data, "wordpress"), { recursive: true });
    // The database needs no accounts, because only this user can enter the folder of the socket.
    const flags = [`--datadir=${data}`, `--socket=${path}`, `--user=${userInfo().username}`, "--skip-networking", "--skip-grant-tables"];
    await this.startServer("mariadbd", ["--no-defaults", ...flags, "--innodb-flush-log-at-trx-commit=0"], { path });
    return path;
  }

  /** Runs PHP statements in WordPress, and returns their output. `prelude` runs before WordPress loads. */
  async php(statements, prelude = "") {
    return (await run("php", ["-r", `${prelude} require 'wp-load.php'; ${statements}`], { cwd: this.root })).stdout;
  }

  serve(request, reply) {
    forward(request, reply, this.phpAddress);
  }
}
