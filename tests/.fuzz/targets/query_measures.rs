//! Measures of a query, with commas between them: names, functions, statistics and ratios.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tidemark_fuzz::counting::NOW;
use tidemark_model::data::schema::Schema;
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::{Query, split_measures};
use tidemark_proto::v1;

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::default);

fuzz_target!(|input: &[u8]| {
    let measures = split_measures(&String::from_utf8_lossy(input)).map(str::to_owned).collect();
    let request = v1::Query { site: "a.example".to_owned(), measures, ..v1::Query::default() };
    let derived = DerivedQuery::of(&request, &SCHEMA);
    let inputs = derived.as_ref().map_or(&request, |derived| &derived.inputs);
    let Ok(query) = Query::parse(inputs, &SCHEMA, NOW) else { return };
    // A coordinator must send nodes the same query that it received.
    assert_eq!(Query::parse(&query.to_wire(), &SCHEMA, NOW).as_ref(), Ok(&query));
    let Some(derived) = &derived else { return };
    let values = vec![v1::Value { kind: Some(v1::value::Kind::Integer(7)) }; inputs.measures.len()];
    let rows = vec![v1::Row { values }];
    let answer =
        derived.finish(v1::Answer { columns: inputs.measures.clone(), rows, ..v1::Answer::default() });
    assert_eq!(answer.columns, request.measures);
    assert!(answer.rows[0].values.iter().all(|value| value.kind.is_some()));
});
