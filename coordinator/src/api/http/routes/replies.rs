//! JSON of replies, for the OpenAPI description.

use tidemark_server::routes::Field;
use tidemark_server::routes::Shape::{
    self, Any, Boolean, Choice, Either, Integer, List, Map, Null, Number, Object, Text,
};

const COMPLETE: Field = Field::required("complete", Boolean).about("False if data is missing.");
const OBJECTS: Shape = List(&Shape::ANY_OBJECT);

pub(super) const ANSWER: Shape = Object(
    "Answer",
    &[
        Field::required("columns", Shape::TEXTS),
        Field::required("rows", List(&List(&Either(&[Text, Number, Null])))),
        Field::required("facts", FACTS),
    ],
);

const FACTS: Shape = Object(
    "Facts",
    &[
        COMPLETE,
        Field::required("shardsAsked", Integer),
        Field::required("shardsAnswered", Integer),
        Field::required("freshnessMs", Either(&[Integer, Null])).about("Age of the newest event."),
        Field::required("fromMemory", Integer),
        Field::required("fromHistory", Integer),
        Field::required("late", Integer),
        Field::required("rejected", Integer),
        Field::required("errors", Map(&Number)).about("Error of each estimated measure; 0 if it is exact."),
        Field::required("missing", List(&MISSING)),
        Field::required("capped", Shape::TEXTS).about("Dimensions with values that count as `(other)`."),
        Field::required("runningFrom", Shape::TEXT_OR_NULL),
        Field::required("versusUntil", Shape::TEXT_OR_NULL),
        Field::required("truncated", Boolean).about("True if a time step has more rows than `limit`."),
        Field::required("limit", Integer),
        Field::required("timezone", Text),
        Field::required("weekStart", Text),
        Field::optional("otherDays", List(&OTHER_DAYS)),
        Field::optional("similarSites", Shape::TEXTS),
        Field::optional("ignored", Shape::TEXTS),
        Field::optional("fromTables", Shape::TEXTS),
        Field::optional("region", Text),
        Field::optional("insteadOf", Text),
        Field::optional("hints", Shape::TEXTS).about("Advice for people, if the numbers may mislead."),
        Field::optional("versusHardlyCounted", Boolean)
            .about("True if the earlier period is no basis for a comparison."),
        Field::optional("delayMs", Integer).about("Delay of a live answer whose updates have slowed down."),
        Field::optional("corrections", List(&Shape::ANY_OBJECT))
            .about("Corrections of owners, each with `ids`, `summary` and `reason`."),
        Field::optional("goal", Text).about("Name of the goal, if the query selects one."),
        Field::optional("why", List(&WHY))
            .about("With `versus=usual:why`: the reason for each unusual count."),
        Field::optional("dailyVisitors", Boolean).about("True if the visitors of several days are added up."),
        Field::optional("fiveMinuteTimes", Boolean)
            .about("True if the order of some steps of a goal is only known to five minutes."),
    ],
);

const DIFFERENCE: Field = Field::required("difference", Number).about("The count minus its usual.");

const WHY: Shape = Object(
    "Why",
    &[
        Field::required("measure", Text),
        Field::required("kind", Text).about("`culprit`, `broad` or `stopped`."),
        Field::required("text", Text).about("For people. The text can change."),
        DIFFERENCE,
        Field::required("culprits", List(&CULPRIT)),
        Field::optional("site", Text).about("Set if the query has the group `site`."),
    ],
);

const CULPRIT: Shape = Object(
    "Culprit",
    &[
        Field::required("dimension", Text),
        Field::required("value", Text),
        Field::required("label", Text).about("Name of the value in the text."),
        DIFFERENCE,
    ],
);

const MISSING: Shape = Object(
    "Missing",
    &[
        Field::required("node", Text),
        Field::required("shards", Integer),
        Field::required("share", Number),
        Field::required("reason", Text).about("For people. The text can change."),
        Field::required("cause", Shape::CAUSE).about("For programs."),
    ],
);

const OTHER_DAYS: Shape =
    Object("OtherDays", &[Field::required("timezone", Text), Field::required("until", Text)]);

pub(super) const SCREEN: Shape = Object(
    "ScreenReply",
    &[
        Field::required("answers", List(&Either(&[ANSWER, FAILURE]))).about("One for each query."),
        Field::optional("plan", List(&PLAN_STEP)),
    ],
);

const FAILURE: Shape = Object(
    "Failure",
    &[Field::required("error", Shape::ANY_OBJECT).about("As the error of a single query.")],
);

pub(super) const EXPLANATION: Shape = Object(
    "Explanation",
    &[
        Field::required("answer", ANSWER),
        Field::required("plan", List(&PLAN_STEP)).about("Each step is followed by its parts."),
    ],
);

const PLAN_STEP: Shape = Object(
    "PlanStep",
    &[
        Field::required("depth", Integer).about("Number of steps that this one is a part of."),
        Field::required("name", Text).about("For people; it may change in any release."),
        Field::required("note", Text),
        Field::required("rows", Integer).about("Rows that the step and its parts have scanned."),
        Field::required("bytes", Integer).about("Bytes that they have read from files."),
        Field::required("timeUs", Either(&[Integer, Null])).about("Null if the step did not run."),
        Field::required("counts", Map(&Integer)),
    ],
);

pub(super) const DIMENSIONS: Shape =
    Object("Dimensions", &[Field::required("dimensions", Shape::TEXTS), COMPLETE]);

pub(super) const DESCRIPTION: Shape = Object(
    "Description",
    &[
        Field::required("dimensions", Shape::TEXTS),
        Field::required("measures", List(&MEASURE)),
        Field::required("version", Text),
        Field::required("pageFacts", Shape::TEXTS).about("Further fields to group and filter by."),
        Field::required("pageMeasures", List(&MEASURE)).about("Measures that count pages."),
        Field::optional("goalMeasures", List(&MEASURE)).about("Measures that need a filter on a goal."),
    ],
);

const MEASURE: Shape = Object("Measure", &[Field::required("name", Text), Field::required("kind", Text)]);

pub(super) const FLOW: Shape = Object(
    "Flow",
    &[
        Field::required("timeMs", Integer),
        Field::required("stages", OBJECTS),
        Field::required("findings", OBJECTS),
        Field::required("members", OBJECTS),
        Field::required("edges", OBJECTS),
        Field::required("missing", Shape::TEXTS),
        Field::required("placement", Either(&[Shape::ANY_OBJECT, Null])),
    ],
);

pub(super) const ACKNOWLEDGEMENT: Shape = Object(
    "Acknowledgement",
    &[
        Field::required("accepted", Integer),
        Field::required("duplicate", Integer),
        Field::required("rejected", List(&REJECTION)),
        Field::required("ignored", List(&IGNORED)),
    ],
);

const REJECTION: Shape = Object(
    "Rejection",
    &[
        Field::required("index", Integer).about("Position in the body, from 0."),
        Field::required("reason", Text),
        Field::optional("message", Text),
    ],
);

const IGNORED: Shape = Object(
    "IgnoredName",
    &[Field::required("name", Text), Field::required("why", Text), Field::required("events", Integer)],
);

pub(super) const STORED_EVENTS: Shape = Object(
    "StoredEvents",
    &[
        Field::required("events", List(&STORED_EVENT)),
        Field::required("next", Shape::TEXT_OR_NULL).about("The `before` of the next page."),
        COMPLETE,
        Field::required("missing", List(&MISSING)),
        Field::required("timezone", Text),
        Field::optional("leftOut", Integer),
    ],
);

const STORED_EVENT: Shape = Object(
    "StoredEvent",
    &[
        Field::required("time", Text),
        Field::required("site", Text),
        Field::required("url", Text),
        Field::required("kind", Text),
        Field::required("visitor", Shape::TEXT_OR_NULL).about("Hash, in hexadecimal digits."),
        Field::required("dimensions", Map(&Text)),
        Field::required("values", Map(&Integer)),
        Field::required("id", Text),
        Field::required("sealedAt", Text),
        Field::required("late", Boolean),
        Field::optional("properties", Any),
        Field::optional("commit", Integer),
        Field::optional("committedAt", Text),
        Field::optional("handedOn", OBJECTS),
    ],
);

pub(super) const REFUSED_EVENTS: Shape = Object(
    "RefusedEvents",
    &[
        Field::required("events", List(&REFUSED_EVENT)),
        Field::required("leftOut", OBJECTS),
        Field::required("hasMore", Boolean),
        COMPLETE,
        Field::required("missing", Shape::TEXTS),
    ],
);

const REFUSED_EVENT: Shape = Object(
    "RefusedEvent",
    &[
        Field::required("time", Text),
        Field::required("reason", Text),
        Field::required("site", Text),
        Field::required("refusedBy", Text),
        Field::optional("message", Text),
        Field::optional("event", Any),
        Field::optional("text", Text),
        Field::optional("base64", Text),
        Field::optional("cutFromBytes", Integer),
    ],
);

pub(super) const RESENT: Shape = Object(
    "ResentEvents",
    &[
        Field::required("sent", Integer),
        Field::required("counted", Integer),
        Field::required("duplicate", Integer),
        Field::required("rejected", Map(&Integer)).about("Events by reason."),
        Field::required("failed", Integer),
        Field::required("failure", Shape::TEXT_OR_NULL),
        Field::required("hasMore", Boolean),
        COMPLETE,
        Field::required("missing", Shape::TEXTS),
    ],
);

pub(super) const CHECK: Shape = Object(
    "CheckReport",
    &[
        Field::required("site", Text),
        Field::required("since", Text),
        Field::required("now", Text),
        Field::required("verdict", Choice(&["ok", "problems", "incomplete", "waiting"])),
        Field::required("summary", Text),
        Field::required("findings", List(&FINDING)),
        Field::required("counts", Shape::ANY_OBJECT),
        Field::required("sampled", Boolean).about("True if only the newest events were judged."),
        Field::required("missing", Shape::TEXTS),
        Field::required("pages", OBJECTS),
        Field::required("events", OBJECTS),
    ],
);

const FINDING: Shape = Object(
    "CheckFinding",
    &[
        Field::required("severity", Choice(&["problem", "notice"])),
        Field::required("name", Text),
        Field::required("problem", Text),
        Field::required("remedy", Text),
        Field::required("examples", Shape::TEXTS),
    ],
);

pub(super) const READINESS: Shape = Object(
    "Readiness",
    &[
        Field::required("ready", Boolean),
        Field::optional("nodes", Integer),
        Field::optional("notReady", List(&Any)),
        Field::optional("code", Text),
        Field::optional("message", Text),
        Field::optional("field", Null),
    ],
);
