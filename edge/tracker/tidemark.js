// Tidemark's tracker: sends views, engaged time, load times and clicked links of a page to an edge, without cookies. docs/tracker.md describes its use.
//
// The edge serves it without comment lines and indentation, so no text may span several lines.
(function () {
  var script = document.currentScript || document.querySelector("script[data-site]");
  var settings = script.dataset, site = settings.site || location.hostname.replace(/^www\./, "");
  // Served as s.js, the script posts to a path beside it that filter lists do not block.
  var api = settings.api ? settings.api + "/v1/collect" : new URL(/\/s\.js/.test(script.src) ? "e" : "v1/collect", script.src).href;
  var before = window.tidemark;
  // The edge changes this line if it runs with --do-not-track ignore.
  var honorsRequests = true;

  // A page that includes the script twice is counted once.
  if (before && before.site) return;

  // The dashboard has opened this tab for an editor, who gets the overlay and is not counted.
  var overlay = settings.dashboard && window.name == "tidemark-overlay";
  if (overlay) {
    window.tidemarkDashboard = { window: window.opener, address: settings.dashboard };
    document.head.append(Object.assign(document.createElement("script"), { nonce: script.nonce, src: new URL("overlay.js", script.src) }));
  }

  if (overlay || honorsRequests && ([navigator.doNotTrack, window.doNotTrack].indexOf("1") >= 0 || navigator.globalPrivacyControl)) {
    window.tidemark = function () {};
    return;
  }

  // Events that are not in a post yet, posts without an answer, and the number of consecutive failures.
  var waiting = [], memory = [], failures = 0, flushing, retrying;
  // Page, its path and query, its URL, the referrer, its view, and dimensions of all events.
  var page = "", here = "", search = "", url = "", referrer = "", latest, common = {};
  // Canonical link, and the one of the previous page.
  var canonical = "", stale = "";
  // Dimensions of the page's events, the latest markup, and the page on which that markup appeared.
  var about = {}, markup = "", markupPage = "";
  // Unsent engaged time, the time of its last measurement, and the end of the visitor's current activity.
  var engaged = 0, looked = 0, activeUntil = 0, visible = false;
  // First view, largest paint so far, and a load time that came too late for the view.
  var first, paint = 0, late = 0, loaded = false;

  for (var key in settings) {
    if (/^dim./.test(key)) common[key.slice(3).toLowerCase()] = settings[key];
  }
  // iPads identify as Macs.
  if (/^Mac/.test(navigator.platform) && navigator.maxTouchPoints > 1) Object.assign(common, { device: "tablet", os: "iOS" });

  function on(target, name, act) {
    target.addEventListener(name, act, { passive: true, capture: true });
  }

  // With data-storage, posts are stored until an edge answers, so that the next page can send them.
  function stored() {
    try {
      return "storage" in settings ? JSON.parse(localStorage.tidemark || "[]") : memory;
    } catch (e) {
      return memory;
    }
  }

  function store(posts) {
    memory = posts = posts.slice(-50);
    try {
      if ("storage" in settings && posts.length) localStorage.tidemark = JSON.stringify(posts);
      else if ("storage" in settings) localStorage.removeItem("tidemark");
    } catch (e) {}
  }

  function random() {
    return Date.now().toString(36) + Math.random().toString(36).slice(2);
  }

  // With data-storage, the device numbers the views of a visit, and knows where it came from, and if it was here before.
  function visiting(isView) {
    var now = Date.now(), visit, told;
    if (!("storage" in settings)) return;
    try {
      visit = JSON.parse(localStorage.tidemark_visit || "0");
      // A visit ends after half an hour without an event.
      if (!visit || now - visit.last > 18e5) visit = { id: random(), views: 0, type: visit ? "returning" : "new", last: now };
      if (isView && !visit.views++) Object.assign(visit, { url: url, referrer: referrer });
      // An edge need not have seen the events before.
      told = { id: visit.id, views: visit.views, ms: now - visit.last, page: visit.page, url: visit.url, referrer: visit.referrer };
      visit.last = now;
      if (isView) visit.page = url;
      localStorage.tidemark_visit = JSON.stringify(visit);
      return { type: visit.type, told: told };
    } catch (e) {}
  }

  // Removes a post, or marks it to be sent again.
  function settle(id, done) {
    store(stored().filter(function (post) {
      if (post.id == id) post.sent = 0;
      return post.id != id || !done;
    }));
  }

  // Packs events into posts that a browser can send while a page closes: 64 KiB at most, with up to three bytes per character.
  function pack(posts, events) {
    var half = events.length >> 1;
    if (half && JSON.stringify(events).length > 2e4) {
      pack(posts, events.slice(0, half));
      pack(posts, events.slice(half));
    } else posts.push({ site: site, id: random(), sent: 0, events: events });
  }

  function flush() {
    var now = Date.now(), posts = stored(), due, isNew = waiting.indexOf(latest) >= 0;
    clearTimeout(flushing);
    flushing = 0;
    // Single-page apps change their markup a moment after the address, and this script may run before the markup is loaded.
    if (isNew) describe();
    waiting.forEach(function (event) {
      event.dimensions = Object.assign({}, event.about, event.dimensions);
      delete event.about;
    });
    if (isNew) rename();
    if (waiting.length) pack(posts, waiting);
    waiting = [];
    // A post that was sent a moment ago is in progress, perhaps from another tab. The edge recognises a retry by its id.
    due = posts.filter(function (post) {
      return Math.abs(now - post.sent) > 1e4;
    });
    due.forEach(function (post) {
      post.sent = now;
    });
    store(posts);
    due.forEach(function (post) {
      var body = JSON.stringify(post), leaving = document.visibilityState == "hidden";
      // Older browsers abort requests of a closing page.
      if (leaving && !("keepalive" in Request.prototype)) return settle(post.id, navigator.sendBeacon(api, body));
      // Plain text needs no preflight request.
      fetch(api, { method: "POST", body: body, keepalive: true, credentials: "omit" }).then(function (reply) {
        // A post that is refused for good is not retried.
        if (reply.status == 429 || reply.status > 499) throw reply;
        failures = 0;
        settle(post.id, true);
      }).catch(function (reply) {
        // The browser limits the size of all requests of closing pages, but may still accept a beacon.
        if (leaving && !reply.status && navigator.onLine && navigator.sendBeacon(api, body)) return settle(post.id, true);
        settle(post.id);
        again(reply.headers && +reply.headers.get("retry-after"));
      });
    });
    if (due.length < posts.length) again();
  }

  function again(seconds) {
    clearTimeout(retrying);
    retrying = setTimeout(flush, Math.max(seconds * 1e3 || 0, Math.min(1e4 << failures, 3e5)) * (1 + Math.random()));
    failures = Math.min(failures + 1, 5);
  }

  function add(kind, more) {
    more = more || {};
    var visit = visiting(kind == "view");
    var event = {
      kind: kind, url: more.url || url || location.href, referrer: referrer, time: Date.now(), about: more.url ? {} : about,
      dimensions: Object.assign(visit ? { visitor_type: visit.type } : {}, common, more.dimensions),
      values: Object.assign({}, more.values), properties: more.properties, visit: visit && visit.told
    };
    waiting.push(event);
    if (waiting.length > 19) flush();
    // A view waits for its load time, up to five seconds.
    else flushing = flushing || setTimeout(flush, loaded ? 1e3 : 5e3);
    return event;
  }
  add.site = site;

  // Adds the time since the last call, if the visitor was active.
  function look() {
    var now = performance.now();
    if (visible && looked < activeUntil) engaged += Math.min(now - looked, 2e3);
    looked = now;
    visible = document.visibilityState == "visible";
    if (engaged > 15e3) tell();
  }

  function tell() {
    var values = { engaged_ms: Math.round(engaged) };
    if (!values.engaged_ms) return;
    engaged = 0;
    if (late) values.load_ms = late;
    late = 0;
    add("engage", { values: values });
  }

  function alive() {
    activeUntil = performance.now() + 5e3;
  }

  // A page is its path, and with data-hash also the route after #.
  function pathname() {
    var path = location.origin + location.pathname, route = "hash" in settings && location.hash.match(/^#!?(\/.*)/);
    return route ? path.replace(/\/$/, "") + route[1] : path;
  }

  // Returns the URL of the page: its canonical link, or its address.
  function address() {
    var link = document.querySelector("link[rel=canonical]");
    canonical = link ? link["href"] : "";
    // Single-page apps often keep the canonical link of their first page.
    return (canonical != stale && canonical.split("/")[2] == location.host ? canonical.split(/[?#]/)[0] : here) + search;
  }

  // Corrects the URL of the page in events that are not sent yet, and in the visit.
  function rename() {
    var old = JSON.stringify(url);
    url = address();
    function corrected(json) {
      return json.split(old).join(JSON.stringify(url));
    }
    waiting = JSON.parse(corrected(JSON.stringify(waiting)));
    try {
      if ("storage" in settings) localStorage.tidemark_visit = corrected(localStorage.tidemark_visit);
    } catch (e) {}
  }

    function meta(name) {
    var tag = document.querySelector(`meta[property="${name}"],meta[name="${name}"]`);
    return tag && tag["content"];
  }

  // Reads headline, authors, section and time of publication: from attributes, schema.org, Open Graph, or plain HTML.
  function describe() {
    /** @type {any} */
    var story = {};
    var names = {}, values, text, time;
    // Articles in lists belong to other pages, and are not visited.
    function visit(things) {
      [].concat(things || []).forEach(function (thing) {
        if (thing["@id"] && thing.name) names[thing["@id"]] = thing.name;
        if (!story.headline && /Article|BlogPosting/.test(thing["@type"])) story = thing;
        visit(thing["@graph"]);
      });
    }
    // A value is a text, a thing with a name, a reference to one, or a list of these. Links to profiles are no names.
    function texts(value) {
      return [].concat(value).map(function (thing) {
        return thing && (thing.name || names[thing["@id"]] || thing);
      }).filter(function (text) {
        return text && text.trim && !/^https?:/.test(text);
      });
    }
    document.querySelectorAll('script[type="application/ld+json"]').forEach(function (tag) {
      try {
        visit(JSON.parse(tag.textContent));
      } catch (e) {}
    });
    values = {
      title: texts(story.headline)[0] || meta("og:title"),
      author: texts(story.author).join("\x1f") || texts([meta("author"), meta("article:author")])[0],
      section: texts(story.articleSection)[0] || meta("article:section"),
      published: story.datePublished || meta("article:published_time")
    };
    // Single-page apps often keep the markup of their first page.
    if (markup != JSON.stringify(values)) markup = JSON.stringify(values), markupPage = page;
    for (var name in values) {
      text = name in settings ? settings[name] : markupPage == page && values[name] || name == "title" && document.title || "";
      // Content systems escape JSON as if it were HTML.
      about[name] = (text + "").replace(/&amp;/g, "&").replace(/&#(\d+);/g, function (_, code) {
        return String.fromCharCode(code);
      }).replace(/\s+/g, " ").trim().slice(0, 200);
    }
    // A time without a zone would differ between readers.
    time = new Date(about.published.replace(/[T ]([\d:.]+)$/, "T$1Z")).toJSON();
    about.published_at = time ? time.slice(0, 17) + "00Z" : "";
    delete about.published;
  }

// Sends the place of a link to another page of the site. overlay.js numbers the links in the same way.
  function clicked(event) {
    var link = event.target.closest && event.target.closest("a");
    var place = [].slice.call(document.links, 0, 1e3).filter(function (other) {
      return other.host == location.host;
    }).indexOf(link) + 1;
    if (place && event.button < 2 && link.href.split("#")[0] != location.href.split("#")[0]) {
      add("link_click", { dimensions: { link_place: "" + place } });
    }
  }

  /** @returns {any} */
  function timing() {
    return performance.getEntriesByType("navigation")[0] || {};
  }

  function view(event) {
    var query = new URLSearchParams(location.search), path = pathname();
    // Only the parameters in data-params distinguish pages. Some routers drop or add the last slash of a page that has loaded.
    var next = [path.replace(/\/$/, "")].concat((settings.params || "").split(",").map(function (name) {
      return query.get(name);
    })).join();
    if (next == page) {
      // The router's form counts if the view is not sent yet.
      here = path;
      return;
    }
    look();
    if (page) tell();
    late = 0;
    // After a reload or Back the referrer stays, but no link was followed.
    var cause = first ? event && (event.navigationType || ("hash" in settings ? "" : event.type)) : timing().type;
    about = /reload|back|traverse|popstate/.test(cause) ? { previous_url: "" } : {};
    referrer = url || document.referrer;
    page = next;
    here = path;
    search = location.search;
    stale = canonical;
    url = address();
    describe();
    alive();
    latest = add("view");
    return latest;
  }

  function onLoad() {
    // The browser completes its timings after this event, and the largest paint may come a moment later.
    setTimeout(function () {
      var ms = Math.round((paint || timing().loadEventEnd || 0) - (timing().activationStart || 0));
      loaded = true;
      if (ms > 0 && waiting.indexOf(first) >= 0) first.values.load_ms = ms;
      else if (ms > 0 && url == first.url) late = ms;
      flush();
    }, 300);
  }

  function start() {
    // A background tab is not a view until it is visible.
    if (first || document.visibilityState != "visible") return;
    first = view();
    if (window["navigation"]) on(window["navigation"], "currententrychange", view);
    else {
      ["pushState", "replaceState"].forEach(function (name) {
        var original = history[name];
        history[name] = function () {
          var result = original.apply(this, arguments);
          view();
          return result;
        };
      });
      on(window, "popstate", view);
      on(window, "hashchange", view);
    }
    ["pointermove", "pointerdown", "keydown", "scroll", "touchstart"].forEach(function (name) {
      on(window, name, alive);
    });
    on(document, "click", clicked);
    on(document, "auxclick", clicked);
    // Media that plays with sound counts as activity.
    on(document, "timeupdate", function (event) {
      if (!event.target.muted) alive();
    });
    setInterval(look, 1e3);
    on(document, "visibilitychange", function () {
      look();
      tell();
      if (visible) alive();
      else flush();
    });
    on(window, "pagehide", function () {
      look();
      visible = false;
      tell();
      flush();
    });
    on(window, "pageshow", function (event) {
      // The page was restored from the back/forward cache: this is a new view, without a load time.
      if (event.persisted) page = "", view();
    });
    on(window, "online", flush);
    try {
      new PerformanceObserver(function (list) {
        paint = list.getEntries().pop().startTime;
      }).observe({ type: "largest-contentful-paint", buffered: true });
    } catch (e) {}
    if (document.readyState == "complete") onLoad();
    else on(window, "load", onLoad);
    // tidemark("share", { dimensions: {...}, values: {...}, properties: ... }) sends an event of any kind. `q` has the calls from before the script loaded.
    ((before && before.q) || []).forEach(function (call) {
      add.apply(null, call);
    });
  }

  window.tidemark = add;
  on(document, "visibilitychange", start);
  on(document, "prerenderingchange", start);
  start();
})();
