//! Parameters and bodies of requests, for the OpenAPI description. The handlers accept further spellings.

use tidemark_server::routes::Field;
use tidemark_server::routes::Shape::{self, Any, Boolean, Choice, Either, Integer, List, Map, Object, Text};

pub(super) const SITE: Field = Field::SITE
    .about("Host name, or `*` for all sites. A query also takes several names, with spaces between them.");
pub(super) const FROM: Field = Field::optional("from", Text)
    .about("RFC 3339, a day, `today`, `yesterday`, or relative to now.")
    .example("-1h");
pub(super) const TO: Field = Field::optional("to", Text).about("Exclusive end, in the forms of `from`.");
const GRANULARITY: Field =
    Field::optional("granularity", Choice(&["all", "1m", "5m", "1h", "1d", "1w", "1month"]))
        .about("Width of a time step.");
const MEASURES: Field =
    Field::optional("measures", Shape::TEXTS).about("Numbers to return.").example("views");
const GROUP_BY: Field = Field::optional("groupBy", Shape::TEXTS)
    .about("`url`, `site`, dimensions, or facts of pages like `url.title`.")
    .example("url");
const ORDER_BY: Field = Field::optional("orderBy", Text).about("Measure to sort by, largest first.");
const VERSUS: Field = Field::optional("versus", Text)
    .about("Earlier period: like `7d`, or `week`, `month`, `year`. `usual` adds usual ranges and verdicts.");
const TIMEZONE: Field =
    Field::optional("timezone", Text).about("By default that of the site.").example("Europe/Berlin");
const WEEK_START: Field = Field::optional("weekStart", Text).about("First day of weeks, like `monday`.");
const UNCORRECTED: Field =
    Field::optional("uncorrected", Boolean).about("Ignores the corrections of owners.");
const LIMIT_PER_SITE: Field =
    Field::optional("limitPerSite", Integer).about("Most rows of each site. Needs the group `site`.");
const FILL: Field = Field::optional("fill", Boolean).about("Adds rows with 0 for time steps without events.");
pub(super) const FILTER: Field =
    Field::optional("filter", Shape::TEXTS).about("Conditions, all of which must hold.").example("url^=/");
pub(super) const LIMIT: Field = Field::optional("limit", Integer).about("From 1 to 10,000.");
pub(super) const LIMIT_OR_ALL: Field = Field::optional("limit", Either(&[Integer, Choice(&["all"])]))
    .about("From 1 to 10,000; `all` for an export.");
pub(super) const FORMAT: Field = Field::optional("format", Choice(&["json", "csv", "arrow", "parquet"]));
pub(super) const TYPED_FORMAT: Field = Field::required("format", Choice(&["arrow", "parquet"]));
pub(super) const BOM: Field = Field::optional("bom", Boolean).about("Begins CSV with a byte order mark.");
pub(super) const PARTIAL: Field =
    Field::optional("partial", Boolean).about("Accepts Arrow or Parquet that lacks data.");
pub(super) const EVERY: Field = Field::optional("every", Text).about("Interval of updates.").example("1s");
pub(super) const RESUME: Field =
    Field::optional("resume", Text).about("The `id` of the last event received.");
pub(super) const BUCKETS: Field =
    Field::optional("buckets", List(&Integer)).about("Buckets before `from` to export too, in Unix seconds.");
const SINCE: Field =
    Field::optional("since", Text).about("Length of the period, or its start.").example("1h");

pub(super) const QUERY_PARAMETERS: &[Field] = &[
    SITE,
    FROM,
    TO,
    GRANULARITY,
    MEASURES,
    GROUP_BY,
    ORDER_BY,
    VERSUS,
    TIMEZONE,
    WEEK_START,
    FILL,
    UNCORRECTED,
    LIMIT_PER_SITE,
];

pub(super) const QUERY: Shape = Object(
    "Query",
    &[
        SITE,
        FROM,
        TO,
        GRANULARITY,
        MEASURES,
        GROUP_BY,
        Field::optional("filters", List(&CONDITION)).about("Conditions, all of which must hold."),
        ORDER_BY,
        LIMIT,
        VERSUS,
        TIMEZONE,
        WEEK_START,
        FILL,
        UNCORRECTED,
        LIMIT_PER_SITE,
    ],
);

const CONDITION: Shape = Object(
    "Filter",
    &[
        Field::required("dimension", Text)
            .about("`url`, `site`, a dimension, a fact of a page, or `goal`.")
            .example("url"),
        Field::optional("in", Shape::TEXTS),
        Field::optional("notIn", Shape::TEXTS),
        Field::optional("prefix", Text).example("/"),
        Field::optional("suffix", Text),
        Field::optional("contains", Text),
        Field::optional("notPrefix", Text),
        Field::optional("notSuffix", Text),
        Field::optional("notContains", Text),
        Field::optional("rowsOf", ROWS_OF)
            .about("Like `in`, with the values that another query of the screen lists."),
    ],
);

const ROWS_OF: Shape = Object(
    "RowsOf",
    &[
        Field::optional("query", Integer).about("Position of an earlier query, from 0."),
        Field::optional("column", Text).about("One of its groups. By default the dimension of the filter."),
        Field::optional("first", Integer).about("Number of distinct values. By default all."),
    ],
);

pub(super) const SCREEN: Shape = Object(
    "Screen",
    &[
        Field::required("queries", List(&QUERY)).about("From 1 to 64."),
        Field::optional("explain", Boolean).about("Adds the plan. Needs a token for all sites."),
    ],
);

pub(super) const SEARCH: &[Field] = &[
    SITE,
    FROM,
    TO,
    FILTER,
    TIMEZONE,
    Field::optional("visitor", Text).about("Name or hash of a visitor."),
    Field::optional("order", Text).about("Id that was sent with an order."),
    Field::optional("before", Text).about("The `next` of the previous reply."),
];

pub(super) const REFUSED: &[Field] = &[
    Field::optional("site", Shape::TEXTS).about("By default all sites of the token.").example("example.com"),
    Field::optional("reason", Shape::TEXTS).about("Reasons, like `too_late`."),
    SINCE,
    LIMIT,
];

pub(super) const CHECK: &[Field] =
    &[Field::SITE, Field::optional("url", Text).about("Only this page."), SINCE];

pub(super) const BATCH_IDENTITY: &[Field] = &[
    Field::optional("producer", Text).about("32 hexadecimal digits. With `seq`, the identity of the post."),
    Field::optional("seq", Integer).about("One higher for each new post."),
    Field::optional("sealedAt", Text).about("Time of events without one: RFC 3339 or Unix milliseconds."),
];

const TIME: Shape = Either(&[Text, Integer]);

pub(super) const EVENTS: Shape = Either(&[EVENT, List(&EVENT), POST]);

const POST: Shape = Object(
    "Post",
    &[
        Field::SITE.or_absent().about("Site of events without one."),
        Field::optional("id", Text).about("Posts with the same id count once."),
        Field::optional("sent", TIME).about("Time of the post by the sender's clock."),
        Field::required("events", List(&EVENT)),
    ],
);

const EVENT: Shape = Object(
    "Event",
    &[
        Field::SITE.or_absent(),
        Field::required("url", Text).about("Path or full address.").example("/hello"),
        Field::optional("time", TIME).about("RFC 3339 or Unix milliseconds."),
        Field::optional("kind", Text).about("By default `view`."),
        Field::optional("visitor", Text).about("Any text. Only its hash is stored."),
        Field::optional("id", Text).about("Events of a site with the same id count once."),
        Field::optional("order", Shape::Boolean)
            .about("True if the id names an order, false if it does not."),
        Field::optional("dimensions", Map(&Shape::Either(&[Text, Shape::TEXTS])))
            .about("Only author and tag can be lists."),
        Field::optional("values", Map(&Integer)),
        Field::optional("properties", Any),
    ],
);
