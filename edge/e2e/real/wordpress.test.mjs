// Tests of docs/wordpress.md with a real WordPress site, in Chromium.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Browser } from "./browser.mjs";
import { HOME, eventually } from "./proxied-world.mjs";
import { WordPressWorld } from "./wordpress-world.mjs";

const PASSWORD = "only-for-tests";
const CONTENT = `
  update_option('timezone_string', 'Europe/Berlin');
  update_option('show_avatars', 0);
  $wp_rewrite->set_permalink_structure('/%postname%/');
  delete_option('rewrite_rules');
  foreach (['editor', 'subscriber'] as $role) wp_insert_user(['user_login' => $role, 'user_pass' => '${PASSWORD}', 'role' => $role]);
  $posts = [
    [101, 'story-fish', "Fish & ships: Tromsø's harbour", '2024-03-05 09:30:45', 'publish'],
    [102, 'story-storm', 'Storm ahead - ferries stay in port', '2024-07-01 00:15:00', 'publish'],
    [103, 'members', 'For members', '2024-07-02 12:00:00', 'publish'],
    [104, 'revised', 'Revised', '2024-07-03 12:00:00', 'publish'],
    [105, 'draft', 'A draft', '2024-07-04 12:00:00', 'draft'],
  ];
  foreach ($posts as $post) {
    wp_insert_post(array_combine(['import_id', 'post_name', 'post_title', 'post_date', 'post_status'], $post) + ['post_author' => 2, 'post_content' => 'Text']);
  }
  wp_update_user(['ID' => 2, 'display_name' => 'Ann Lee']);
  wp_set_object_terms(101, 'Harbour', 'category');
  wp_set_post_tags(101, ['fish', 'ships']);
  wp_insert_comment(['comment_post_ID' => 101, 'comment_author' => 'Bo Chen', 'comment_content' => 'A comment has an author and a time, too.']);
  echo "WordPress $wp_version, ", wp_get_theme(), ', PHP ', PHP_VERSION;`;

let world;
let browser;

/** Opens a page, and returns the rows of `url` when its event has arrived. The last column is the number of views. */
async function visit(path, groupBy, url = path) {
  const filters = [{ dimension: "url", in: [url] }];
  await browser.goto(HOME + path);
  await eventually(() => world.query({ measures: ["requests"], groupBy: ["url"], filters }), [[url, 1]]);
  return (await world.query({ measures: ["views", "requests"], groupBy, filters })).map((row) => row.slice(0, -1));
}

/** Signs in with WordPress's form, which leads to the post `/members/`. Then runs `act`, and signs out. */
async function signedIn(user, act) {
  await browser.goto(`${HOME}/wp-login.php?redirect_to=/members/`);
  await browser.evaluate((user, password) => {
    document.loginform.log.value = user;
    document.loginform.pwd.value = password;
  }, user, PASSWORD);
  await browser.click("#wp-submit");
  try {
    await browser.find("body.logged-in.postid-103");
    await act();
  } finally {
    await browser.send("DELETE", "/cookie");
  }
}

describe("WordPress", () => {
  before(async () => {
    world = await WordPressWorld.start();
    await world.startWordPress();
    console.log(await world.php(CONTENT));
    browser = await Browser.start("chromium", world);
  });

  after(async () => {
    try {
      await browser?.end();
    } finally {
      await world?.end();
    }
  });

  test("a post has its headline without the site's name, and its time in UTC", async () => {
    assert.deepEqual(await visit("/story-fish/", ["title", "published_at"]), [["Fish & ships: Tromsø’s harbour", "2024-03-05T08:30:00Z", 1]]);
    assert.deepEqual(await visit("/story-storm/", ["title", "published_at"]), [["Storm ahead – ferries stay in port", "2024-06-30T22:15:00Z", 1]]);
  });

  test("a post has its author, category and tags", async () => {
    assert.deepEqual(await world.rows("/story-fish/", ["views"], ["author", "section"]), [["Ann Lee", "Harbour", 1]]);
    assert.deepEqual(await world.rows("/story-fish/", ["views"], ["tag"]), [["fish", 1], ["ships", 1]]);
  });

  test("the home page, an archive with one post and a static page are not stories", async () => {
    assert.deepEqual(await visit("/", ["title", "author", "published_at"]), [["The Harbour Post", "", "", 1]]);
    assert.deepEqual(await visit("/category/harbour/", ["author", "published_at"]), [["", "", 1]]);
    assert.deepEqual(await visit("/sample-page/", ["title", "published_at"]), [["Sample Page", "", 1]]);
  });

  test("a call in a post counts, although the script has not loaded yet", async () => {
    await world.php(`kses_remove_filters(); wp_insert_post(['post_title' => 'Poll', 'post_status' => 'publish', 'post_content' => '<script>tidemark("vote")</script>']);`);
    await browser.goto(`${HOME}/poll/`);
    await eventually(() => world.sum("/poll/", "count(vote)"), 1);
  });

  test("a 404 page is not a view", async () => {
    assert.deepEqual(await visit("/nothing-here/", ["request", "status"]), [["error", "4xx", 0]]);
  });

  test("a preview is not a view, even without signing in", async () => {
    assert.deepEqual(await visit("/revised/?preview=true", ["request"], "/revised/"), [["preview", 0]]);
  });

  test("a signed-in editor is not counted, and a subscriber is", async () => {
    const views = await world.sum("/", "views");
    await signedIn("editor", async () => {
      for (const [path, headline] of [["/?p=105&preview=true", "A draft"], ["/members/", "For members"]]) {
        await browser.goto(HOME + path);
        assert.deepEqual(await browser.texts("h1.wp-block-post-title"), [headline]);
        assert.deepEqual(await browser.texts("script[data-site]"), []);
      }
    });
    await signedIn("subscriber", () => eventually(() => world.sum("/members/", "views"), 1));
    assert.equal(await world.sum("/", "views"), views + 1);
  });

  test("plain permalinks are separate pages", async () => {
    await world.php("$wp_rewrite->set_permalink_structure(''); flush_rewrite_rules(false);");
    assert.deepEqual(await visit("/?p=103", ["title", "published_at"]), [["For members", "2024-07-02T10:00:00Z", 1]]);
    assert.deepEqual(await visit("/?page_id=2", ["title", "published_at"]), [["Sample Page", "", 1]]);
  });
});
