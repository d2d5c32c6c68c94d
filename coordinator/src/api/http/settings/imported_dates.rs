//! The rule that a change of a site's time zone moves no imported day.

use crate::api::http::AppState;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::owner::import::IMPORTED_VIEWS;
use tidemark_proto::v1::{self, value::Kind};
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

pub(super) async fn check(
    app: &AppState,
    caller: &Caller,
    site: &str,
    new: &Timezone,
) -> Result<(), ApiError> {
    let current = app.queries.calendar(site).timezone;
    if current.name() == new.name() || app.schema.measure(IMPORTED_VIEWS).is_none() {
        return Ok(());
    }
    let days = views_by_date(app, caller, site, &current).await?;
    if days.is_empty() || days == views_by_date(app, caller, site, new).await? {
        return Ok(());
    }
    let message = "would give imported days other dates: take the imports back under Imports, change the zone, and import the files again";
    Err(ApiError::invalid_field("timezone", message))
}

async fn views_by_date(
    app: &AppState,
    caller: &Caller,
    site: &str,
    zone: &Timezone,
) -> Result<Vec<(String, u64)>, ApiError> {
    let query = v1::Query {
        site: site.to_owned(),
        from: "-3650d".to_owned(),
        granularity: "1d".to_owned(),
        measures: vec![IMPORTED_VIEWS.to_owned()],
        timezone: zone.name().to_owned(),
        ..v1::Query::default()
    };
    let mut days = Vec::new();
    for row in app.screens.answer(&query, caller, None).await?.value.rows {
        if let [
            v1::Value { kind: Some(Kind::Text(time)) },
            v1::Value { kind: Some(Kind::Integer(views @ 1..)) },
        ] = &row.values[..]
        {
            days.push((time.chars().take_while(|&letter| letter != 'T').collect(), *views));
        }
    }
    Ok(days)
}
