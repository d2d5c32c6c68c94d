"""Differences from the releases that are meant: corrected results, closed holes, and further defaults. Any other difference is a break.

An entry has the releases that differ, the subject of a row in docs/upgrading.md, and patterns for `CASE: FIELD`. `*` stands for any text.
"""

ALL = "0.1.0 0.3.0 0.4.0"
UP_TO_0_3 = "0.1.0 0.3.0"

DIFFERENCES = [
    (UP_TO_0_3, "formulas in CSV", ["query format=csv&groupBy=campaign: lines"]),
    (UP_TO_0_3, "`GET /duties/NAME`", ["duty: status"]),
    (UP_TO_0_3, "long texts in queries", ['query *"contains": "xxx*: status']),
    (UP_TO_0_3, "`tidemark import`", ["import edited log: *"]),
    (UP_TO_0_3, "commands on the store", ["help segments: --shards.default"]),
    (UP_TO_0_3, "default schema", ["help *: --dimensions.default"]),
    (
        ALL,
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
    ("0.1.0", "other products' trackers", ["edge GET /matomo.php*c_n=*: counted"]),
    ("0.1.0", "`node --single --accept-late 1h`", ["node file 'accept_late = \"1h\"': *"]),
    (UP_TO_0_3, "defaults", ["command verify *: body.values", "help demo: --days.default"]),
    ("0.1.0", "`/s.js` at an edge", ["access GET /s.js at edge *: status"]),
]
