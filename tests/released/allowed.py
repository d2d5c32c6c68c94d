"""Differences from the releases that are meant: corrected results, closed holes, and further defaults. Any other difference is a break.

An entry has the releases that differ, the subject of a row in docs/changelog.md, and patterns for `CASE: FIELD`.
`*` stands for any text.
"""

from cases import fields
from rights import PERSONAL

UP_TO_0_4 = "0.1.0 0.3.0 0.4.0"
UP_TO_0_3 = "0.1.0 0.3.0"

DIFFERENCES = [
    (UP_TO_0_3, "formulas in CSV", ["query format=csv&groupBy=campaign: lines"]),
    (UP_TO_0_3, "`GET /duties/NAME`", ["duty: status"]),
    (UP_TO_0_3, "long texts in queries", ['query *"contains": "xxx*: status']),
    (UP_TO_0_3, "`tidemark import`", ["import edited log: *"]),
    (UP_TO_0_3, "commands on the store", ["help segments: --shards.default"]),
    (
        UP_TO_0_4,
        "default limits of readers",
        ["help *: --max-queries.default", "help coordinator: --max-subscriptions.default", "help coordinator: --max-connections.default"],
    ),
    ("0.3.0", "`NaN` and `Infinity` as values", ['post "values":{"bytes":NaN}: body.ignored']),
    ("0.1.0", "CSV", ["*csv*: bom", "query format=csv&granularity=*: lines"]),
    ("0.1.0", "`tidemark query`, `tidemark events`", ["partial query: exit"]),
    ("0.1.0", "`tidemark token make --site`", ["command token make *--scope admin: exit"]),
    ("0.1.0", "events at an edge", ['edge "time":0: status', 'edge "time":45363: status', 'edge "time":"2099*: status']),
    (
        "0.1.0",
        "lists in filters",
        ["*country=de, fr*: body.rows", "query filter=*Berlin, Germany*: body.rows", 'query filter=country="de": body.rows'],
    ),
    (
        "0.1.0",
        "names",
        [
            '* "url":"/a;jsessionid=5F3A": counted',
            '* "url":"/%25C3%25A9": counted',
            '*{"section":" a "}: counted',
            '*{"section":1e3}: counted',
            'edge "referrer":"www.example.org": counted',
            *fields('edge "url":"@": events.url', "/a;jsessionid=5F3A", "/%25C3%25A9"),
            *fields('edge *{"section":@}: events.dimensions.section', '" a "', "1e3"),
            'edge "referrer":"www.example.org": events.dimensions.*',
        ],
    ),
    (
        "0.1.0",
        "replies of `POST /v1/events`",
        [
            'post body *"events":[*: body.ignored',
            'post body *"events":[]*: status',
            'post "time":45363: body.rejected.reason',
            'post *"1.24E+05"}: body.ignored',
        ],
    ),
    ("0.1.0", "other products' trackers", ["edge GET /matomo.php*c_n=*: counted", "edge GET /matomo.php*c_n=*: events.*"]),
    # At an edge, this path is one of Segment, and the body has no event.
    ("0.1.0", "other products' trackers", fields("access POST /v1/screen at edge with @: status", "no token", "a wrong token")),
    ("0.1.0", "`node --single --accept-late 1h`", ["node file 'accept_late = \"1h\"': *"]),
    (UP_TO_0_3, "defaults", ["command verify *: body.values", "help demo: --days.default"]),
    ("0.1.0", "`/s.js` at an edge", ["access GET /s.js at edge *: status"]),
    ("0.1.0", "`tidemark receipt`", ["access receipt *: query* for *"]),
    ("0.1.0", "`title`, `author` and other new defaults", ["table events: rows.*/a.more"]),
    (UP_TO_0_3, "views", fields("event @: events.*", '"dimensions":{"title":"Page not found"}', '*"kind":"view"', "* of a prefetch")),
    (UP_TO_0_3, "previews and error pages", ["event *preview=true*: events.dimensions.request"]),
    (UP_TO_0_3, "places", ["event with the headers of Cloud*: events.dimensions.country"]),
    (UP_TO_0_3, "columns of Delta tables", ["table *: positions.*"]),
    (
        UP_TO_0_3,
        "names outside the schema",
        fields("field *more.@ for *: revealed", "plan with query", "product_name with query", "* with query,events"),
    ),
    ("0.4.0", "read depth, outbound links", ["command verify *: body.values"]),
    ("0.4.0", "screens", ["access POST /v1/screen with a shared link: status"]),
    (UP_TO_0_3, "views", ["title *Harbour Gazette*: kind"]),
    ("0.5.0", "imported history", ["command verify *: body.values"]),
    # These three restore the behaviour of 0.4.0, whose comparison checks the new values.
    ("0.5.0", "filters on campaigns and sources", fields("link and a * with *@: passes", "^=Spring", "=Sale", "^=Morning")),
    ("0.5.0", "ids of forms, polls and stories", fields("three readers with one id: @", "form_submit", "poll_answer", "paywall_hit")),
    (f"{UP_TO_0_4} 0.5.0", "codes in filters", ["query filter=country=DE: body.rows"]),
    ("0.5.0", "titles of error pages", fields("title *@: kind", "The Harbour Gazette", "Harbour Gazette Online")),
    # The rest restores the behaviour of 0.3.0, whose comparison checks the new values.
    ("0.4.0", "personal names", fields("field *more.@* with query for *: revealed", *PERSONAL)),
    ("0.4.0", "more than two own dimensions", fields("1* own dimensions: @", "displaced", "advises the given flag")),
    ("0.4.0", "your own `tag`, `subdivision` or `visit_entry`", ["own names without values: events.dimensions.*"]),
    (
        "0.4.0",
        "previews and error pages",
        [
            "event *how to fix it*: events.*",
            "title *how to fix it: kind",
            *fields('event *preview=true*"@": events.kind', "share", "purchase"),
        ],
    ),
    (
        "0.4.0",
        "values of servers at an edge",
        [
            *fields('event "dimensions":{"@":*: events.dimensions.@', "author", "published_at", "title"),
            "event of the tracker 0.3.0*: events.dimensions.author",
            "*: *.edge.example/a*.author",
        ],
    ),
]
