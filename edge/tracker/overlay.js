// The overlay: draws the clicks of a page beside its links, for an editor. docs/homepage.md describes its use.
//
// It sends its links to a window of the dashboard, and draws the reply (coordinator/dashboard/src/views/links/overlay.ts). It has no token and makes no request,
// and it uses neither HTML text nor style sheets, so that content security policies allow it.
(() => {
  /** @typedef {{ text: string, short: string, hint: string, mark: "more" | "less" | "" }} Label */
  /** @typedef {{ site?: string, summary: string, notes: string[], spots: (Label & { place: number, href: string, url: string })[], missing: { href: string, title: string, text: string }[] }} Report */
  const ID = "tidemark-overlay";
  const ASK_MS = 2_000;
  const SILENCE_MS = 10_000;
  const MAX_LINKS = 5_000;
  const HEADINGS = "h1,h2,h3,h4,h5,h6,[role=heading]";
  /** Distance between a label and its link, in pixels. */
  const GAP = 4;
  /** Distance beyond the window within which text can be in the way of a label. */
  const MARGIN = 300;
  const COLOURS = { more: "#136b3a", less: "#b02a1e", "": "#0b6e99" };
  const FONT = "font:13px/1.4 system-ui,sans-serif;box-sizing:border-box;";

  // Any site can open this page. Only the dashboard's origin may learn its links, and write on it.
  const dashboard = window.tidemarkDashboard.window;
  const { origin: dashboardOrigin, pathname: dashboardPath } = new URL(window.tidemarkDashboard.address, location.href);
  document.getElementById(ID)?.remove();

  /** @type {(parent: ParentNode, tag: string, style: string, text?: string) => HTMLElement} */
  const add = (parent, tag, style, text = "") => {
    const element = Object.assign(document.createElement(tag), { textContent: text });
    element.style.cssText = style;
    parent.append(element);
    return element;
  };

  const host = add(document.documentElement, "div", "all:initial;position:fixed;inset:0;z-index:2147483647;pointer-events:none;overflow:hidden");
  host.id = ID;
  const root = host.attachShadow({ mode: "open" });
  const layer = add(root, "div", "");
  // The bar is the lower edge of the window, and the page grows by its height, so that all of the page can be seen.
  const room = add(document.documentElement, "div", "all:initial;display:block;height:40px");
  const box = "position:absolute;inset:auto 0 0;max-height:45%;overflow:auto;padding:10px 34px 10px 12px;";
  const bar = add(root, "aside", `${FONT}${box}color:#e8ecf0;background:#161b21;pointer-events:auto`);
  bar.ariaLabel = "Tidemark";
  const details = add(bar, "details", "");
  const heading = add(details, "summary", "font-weight:600;cursor:pointer");
  const summary = add(heading, "span", "", "Waiting for the dashboard …");
  const missingCount = add(heading, "span", "font-weight:400");
  const crowdedCount = add(heading, "span", "font-weight:400");
  const body = add(details, "div", "");
  const crowded = add(details, "p", "margin:10px 0 0;white-space:pre-line;overflow-wrap:anywhere");
  const close = add(bar, "button", "position:absolute;top:4px;right:4px;width:30px;height:30px;font-size:18px;color:inherit;background:none;border:0", "×");
  close.ariaLabel = "Close the overlay";

  /** @type {{ link: HTMLElement, label: HTMLElement, forms: { text: string, width: number, height: number }[] }[]} */
  let labelled = [];
  let answeredAt = Date.now();
  let shownDetails = "";
  let frame = 0;

  // tidemark.js numbers the links in the same way.
  const ownLinks = () => [...document.links].slice(0, MAX_LINKS).filter((link) => link.host === location.host);

  function ask() {
    if (!host.isConnected) return end();
    if (Date.now() - answeredAt > SILENCE_MS && !document.hidden) {
      show({ summary: "The dashboard does not answer", notes: ["Keep its tab open and signed in, and open the overlay from there again."], spots: [], missing: [] });
    }
    const canonical = document.querySelector("link[rel=canonical]")?.["href"] ?? "";
    const page = canonical.startsWith(`${location.origin}/`) ? canonical : location.href;
    const links = ownLinks();
    if (!document.hidden) dashboard?.postMessage({ tidemark: "links", page, links: links.map((link) => link.href), minor: minorPlaces(links) }, dashboardOrigin);
  }

  /**
   * Returns the places of hidden links, and of pictures whose story also has a headline. They need no label of their own.
   * @param {ReturnType<typeof ownLinks>} links
   */
  function minorPlaces(links) {
    const withText = new Set(links.filter((link) => isShown(link) && link.textContent.trim()).map((link) => link.href));
    return links.flatMap((link, index) => (isShown(link) && (link.textContent.trim() || !withText.has(link.href)) ? [] : index + 1));
  }

  /** @param {Element} element */
  function isShown(element) {
    return element.getClientRects().length > 0 && getComputedStyle(element).visibility === "visible";
  }

  /** @param {MessageEvent} event */
  function receive({ origin, data }) {
    if (origin !== dashboardOrigin || data?.tidemark !== "report") return;
    answeredAt = Date.now();
    show(data);
  }

  /** @param {Report} report */
  function show(report) {
    summary.textContent = `Tidemark: ${report.summary}`;
    showDetails(report);
    const links = ownLinks();
    // The page may have changed since the question.
    const current = report.spots.filter(({ place, href }) => links[place - 1]?.href === href);
    layer.replaceChildren();
    labelled = current.map(({ place, href, url, text, short, hint, mark }) => {
      const look = `color:#fff;background:${COLOURS[mark]};font-size:12px;line-height:16px;font-weight:600;padding:0 5px;border-radius:8px;white-space:nowrap;`;
      const label = add(layer, "a", `${FONT}${look}position:absolute;left:0;top:0;pointer-events:auto;text-decoration:none`);
      // The scripts of this page can write to the dashboard's window, so a test is started only in the dashboard itself.
      const story = new URLSearchParams({ site: report.site, view: "url", url });
      Object.assign(label, { title: hint, href: `${dashboardOrigin}${dashboardPath}?${story}`, target: "_blank", tabIndex: -1 });
      Object.assign(label.dataset, { href, place, mark });
      return { link: links[place - 1], label, forms: [text, short].map((text) => ({ text, width: 0, height: 0 })) };
    });
    for (const form of [1, 0]) {
      for (const { label, forms } of labelled) label.textContent = forms[form].text;
      for (const { label, forms } of labelled) Object.assign(forms[form], { width: label.offsetWidth + 1, height: label.offsetHeight });
    }
    arrange();
  }

  /** @param {Report} report */
  function showDetails({ notes, missing }) {
    // New elements would lose the focus, and a click that has begun.
    if (shownDetails === JSON.stringify([notes, missing])) return;
    shownDetails = JSON.stringify([notes, missing]);
    body.replaceChildren();
    for (const note of notes) add(body, "p", "margin:6px 0 0;color:#b4bec9", note);
    // Anyone can send events with addresses of other sites, or with invalid ones. Unlike `new URL`, a link never throws.
    const stories = missing.filter(({ href }) => Object.assign(document.createElement("a"), { href }).origin === location.origin);
    missingCount.textContent = stories.length > 0 ? ` · missing here: ${stories.length}` : "";
    if (stories.length > 0) add(body, "p", "margin:10px 0 0;font-weight:600", "Rising or popular elsewhere, missing here");
    for (const { href, title, text } of stories) {
      const line = add(body, "p", "margin:4px 0 0;overflow-wrap:anywhere");
      Object.assign(add(line, "a", "color:#4db8e5", title), { href, target: "_blank", dir: "auto" });
      add(line, "span", "color:#b4bec9", ` ${text}`);
    }
  }

  /** @type {(link: Element, x: number, y: number) => boolean} */
  function isCovered(link, x, y) {
    const top = document.elementsFromPoint(x, y).find((element) => element !== host);
    for (let element = top; element && !element.contains(link); element = element.parentElement) {
      if (/fixed|sticky/.test(getComputedStyle(element).position)) return true;
    }
    return !top;
  }

  /**
   * Returns the visible lines of text in or near the window.
   * @param {Element} parent
   */
  function textLines(parent) {
    const lines = [];
    const range = document.createRange();
    const texts = document.createTreeWalker(parent, NodeFilter.SHOW_TEXT);
    for (let text = texts.nextNode(); text; text = texts.nextNode()) {
      if (!text.nodeValue.trim()) continue;
      range.selectNode(text);
      for (const box of range.getClientRects()) {
        if (box.bottom < -MARGIN || box.top > innerHeight + MARGIN || getComputedStyle(text.parentElement).visibility !== "visible") continue;
        lines.push({ box, isHeadline: !!text.parentElement.closest(`a,${HEADINGS}`) });
      }
    }
    return lines;
  }

  /**
   * Returns the possible boxes of a label, the best one first; none if its link is out of sight.
   * @param {typeof labelled[0]} entry
   */
  function candidates({ link, forms }) {
    const whole = link.getBoundingClientRect();
    if (whole.bottom <= 0 || whole.top >= innerHeight || !isShown(link)) return [];
    const lines = textLines(link.querySelector(HEADINGS) ?? link).map(({ box }) => box);
    const first = lines[0] ?? whole;
    const last = lines.at(-1) ?? whole;
    if (isCovered(link, Math.min(last.right - 1, last.left + 8), last.top + Math.min(last.height / 2, 10))) return [];
    let block = link;
    while (/inline|contents/.test(getComputedStyle(block).display) && block.parentElement) block = block.parentElement;
    const columnEnd = block.getBoundingClientRect().right;
    if (lines.length === 0) return forms.map(({ text, width, height }) => ({ text, box: new DOMRect(whole.left + GAP, whole.top + GAP, width, height) }));
    const beside = [];
    for (const line of [last, first]) {
      for (const [index, { text, width, height }] of forms.entries()) {
        const box = new DOMRect(line.right + GAP, line.top + (line.height - height) / 2, width, height);
        // Only the short form may leave its column. The long one would seem to belong to the next column.
        if (index > 0 || box.right <= columnEnd) beside.push({ text, box });
      }
    }
    const below = forms.map(({ text, width, height }) => ({ text, box: new DOMRect(last.left, last.bottom + 1, width, height) }));
    return [...beside, ...below];
  }

  /** @type {(a: DOMRect, b: DOMRect) => boolean} */
  function overlap(a, b) {
    return a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  }

  // Reads all positions before it writes any, so that the browser lays out once.
  function arrange() {
    frame = 0;
    const lines = labelled.length > 0 ? textLines(document.body) : [];
    const taken = lines.filter(({ isHeadline }) => isHeadline).map(({ box }) => box);
    const withoutRoom = [];
    const choices = [];
    for (const entry of labelled) {
      const possible = candidates(entry);
      const free = possible.filter(({ box }) => box.left >= 0 && box.right <= host.clientWidth && !taken.some((other) => overlap(box, other)));
      // A label covers other text, such as a byline, only if it must.
      const choice = free.find(({ box }) => !lines.some((line) => overlap(box, line.box))) ?? free[0];
      if (choice) taken.push(choice.box);
      else if (possible.length > 0) withoutRoom.push(`${entry.link.textContent.trim().replace(/\s+/g, " ").slice(0, 80)}: ${entry.forms[0].text}`);
      choices.push(choice);
    }
    for (const [index, { label }] of labelled.entries()) {
      const choice = choices[index];
      label.style.visibility = choice ? "visible" : "hidden";
      if (!choice) continue;
      label.textContent = choice.text;
      label.style.transform = `translate(${choice.box.x}px,${choice.box.y}px)`;
    }
    crowded.hidden = withoutRoom.length === 0;
    crowded.textContent = ["No room for a label:", ...withoutRoom].join("\n");
    crowdedCount.textContent = crowded.hidden ? "" : ` · labels in here: ${withoutRoom.length}`;
  }

  function moved() {
    if (!frame) frame = requestAnimationFrame(arrange);
  }

  function end() {
    host.remove();
    room.remove();
    clearInterval(asking);
    listening.abort();
  }

  const listening = new AbortController();
  const options = { signal: listening.signal, capture: true, passive: true };
  const asking = setInterval(ask, ASK_MS);
  addEventListener("message", receive, options);
  addEventListener("scroll", moved, options);
  addEventListener("resize", moved, options);
  document.addEventListener("visibilitychange", () => {
    answeredAt = Date.now();
    ask();
  }, options);
  close.addEventListener("click", end);
  ask();
})();
