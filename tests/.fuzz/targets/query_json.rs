//! Queries: the body of `POST /v1/query` or, after a question mark, the parameters of `GET /v1/query`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tidemark_coordinator::api::fuzzing;
use tidemark_fuzz::counting::NOW;
use tidemark_model::data::schema::Schema;
use tidemark_model::query::Query;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::default);

fuzz_target!(|input: &[u8]| {
    let request = match input.strip_prefix(b"?") {
        Some(parameters) => std::str::from_utf8(parameters).ok().and_then(fuzzing::query_from_parameters),
        None => fuzzing::query_from_body(input),
    };
    let Some(request) = request else { return };
    let Ok(query) = Query::parse(&request, &SCHEMA, NOW) else { return };
    assert!(query.from < query.to && query.order_by < query.measures.len());
    // A coordinator must send nodes the same query that it received.
    assert_eq!(Query::parse(&query.to_wire(), &SCHEMA, NOW).as_ref(), Ok(&query));
    let (step, _) = (query.step_of(query.from), query.running_from());
    assert_eq!(step, query.step_of(query.from));
    _ = (query.versus_until(), query.versus_range(), query.active_from());
});
