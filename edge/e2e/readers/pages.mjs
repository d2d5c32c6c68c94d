// Pages of the made-up site. `isStory` and `isError` are the truth, which only the model reads.

const PUBLISHED = "2026-02-27T08:00:00Z";

/** Returns pages that only this seed reads, so that an edge learns nothing about them from other walks. */
export function sitePages(seed) {
  const page = (name, fields) => ({ path: `/${seed}/${name}`, title: `About ${name}`, subdomain: "", status: 200, meta: {}, ...fields });
  const article = (headline) => ({ "@type": "NewsArticle", headline, url: `/${seed}/${headline}`, datePublished: PUBLISHED });
  const teasers = [article("storm"), article("ferry"), article("vote")];
  return {
    content: [
      page("storm", { isStory: true, linked: article("storm") }),
      page("ferry", { isStory: true, linked: { "@graph": [{ "@type": "WebSite", name: "Harbour" }, article("ferry")] } }),
      page("vote", { isStory: true, meta: { "og:type": "article", "article:published_time": PUBLISHED } }),
      page("video", { isStory: true, linked: { "@type": "VideoObject", name: "About video", uploadDate: PUBLISHED } }),
      page("undated", { linked: { "@type": "Article", headline: "About undated" } }),
      page("section", { linked: teasers }),
      page("home", { path: "/", linked: teasers }),
    ],
    // Safari hides the status, so that only the title tells.
    errors: [page("dead", { isError: true, status: 404 }), page("gone", { isError: true, status: 404, hidesStatus: true, title: "Page not found" })],
    newStory: (name) => page(name, { isStory: true, linked: article(name) }),
    pay: page("pay", { linked: { "@type": "WebPage", "@id": `/${seed}/pay`, datePublished: PUBLISHED } }),
    thanks: page("thanks"),
  };
}

/** Returns the markup of a page. */
export function headHtml({ title, meta, linked }) {
  const elements = Object.entries(meta).map(([name, content]) => `<meta property="${name}" content="${content}">`);
  if (linked) elements.push(`<script type="application/ld+json">${JSON.stringify(linked)}</script>`);
  return `<title>${title}</title>${elements.join("")}`;
}
