//! `POST /v1/imports?site=...`: previews or stores the days of an export from before the site's first view.

use super::import_job::{ImportJob, Plan};
use super::{BUSY_RETRY, MAX_COMPARISONS, PARAMETERS, parse, receive, unreadable};
use crate::export::Layout;
use crate::import::{Import, check_measures};
use crate::{Export, ExportError};
use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_coordinator::{ApiError, CoordinatorApi, Pairs, set_once};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::owner::Role;
use tidemark_model::owner::import::{import_kind, record_id};
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{self, Boolean, Integer, List, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};
use tidemark_server::work;
use tidemark_server::work::budget::{Budget, Owner, Reservation, Share};
use tonic::Code;

const MAX_PRODUCT_BYTES: usize = 40;

const OWN_PARAMETERS: [Field; 2] = [
    Field::optional("preview", Boolean).about("Stores nothing."),
    Field::optional("product", Text).about("Name of the product, if the file does not tell it."),
];

const REPLY: Shape = Object(
    "Import",
    &[
        Field::required("layout", Shape::ANY_OBJECT)
            .about("The `tables` of the file, the `table` that was taken, its `columns`, and those of `date`, `page`, `views` and `visitors`."),
        Field::optional("question", Text).about("Reason why a preview has only the layout. Choose another table or column."),
        Field::optional("id", Text).about("Its record in the settings. Deleting that undoes the import."),
        Field::optional("kind", Text).about("Kind of its events."),
        Field::optional("product", Text),
        Field::optional("firstDay", Text),
        Field::optional("lastDay", Text),
        Field::optional("views", Integer),
        Field::optional("stored", Integer).about("Pages and days that are stored."),
        Field::optional("known", Integer).about("Pages and days that are not, because the same ones were imported before."),
        Field::optional("replacedViews", Integer).about("Views of earlier imports from the first day to the last. They no longer count."),
        Field::optional("oldRows", Integer).about("Rows that are older than the cluster keeps."),
        Field::optional("laterRows", Integer).about("Rows that are not before the first own view."),
        Field::optional("notes", Shape::TEXTS).about("The same in sentences, with remedies."),
        Field::optional("badLines", Integer),
        Field::optional("problems", List(&Shape::ANY_OBJECT)),
    ],
);

struct Imports {
    api: CoordinatorApi,
    permits: Budget,
    /// A second import of the same file would store it again, and replace the first one.
    running: Budget,
}

pub(super) fn routes(api: &CoordinatorApi, permits: Budget) -> Routes {
    let route = Route::post("/v1/imports", Requirement::QUERY, "Import the days before the first view")
        .manual("switch.md#import-the-days-before-tidemark")
        .parameters(PARAMETERS)
        .parameters(&OWN_PARAMETERS)
        .body(&[Content::CSV, Content::Media("application/octet-stream")])
        .reply(200, &[Content::Json(REPLY)])
        .asks_nodes();
    Routes::default().route(route, post).with_state(Arc::new(Imports {
        api: api.clone(),
        permits,
        running: Budget::new(MAX_COMPARISONS),
    }))
}

async fn post(
    State(imports): State<Arc<Imports>>,
    axum::Extension(caller): axum::Extension<Caller>,
    uri: Uri,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let Imports { api, permits, running } = &*imports;
    let (OwnParameters { is_preview, product }, pairs) = OwnParameters::take(Pairs::of(&uri)?)?;
    let (request, choice) = parse(pairs)?;
    let site = site_name(&request.site).into_owned();
    caller.may(Scope::Query, &site)?;
    caller
        .may_act(Role::Owner, &site)
        .or_else(|refusal| caller.may(Scope::Ingest, &site).map_err(|_| refusal))?;
    if api.settings().is_some_and(|settings| settings.is_removed(&site)) {
        return Err(ApiError::invalid_field("site", "was removed: restore it first"));
    }
    check_measures(|name| api.schema().measure(name).is_some()).map_err(ApiError::invalid)?;
    let running = (!is_preview).then(|| begin(running, &site)).transpose()?;
    let (export, held) = receive(api, permits, &caller, &site, choice, body).await?;
    let export = match export {
        Err(ExportError::Ambiguous { question, layout }) if is_preview => return Ok(ask(&question, &layout)),
        export => export.map_err(|error| unreadable(&error))?,
    };
    let days = export.require_days().map(|()| export.days());
    let Export { product: detected, layout, rows, problems, bad_lines, .. } = export;
    let job = ImportJob::new(api, caller, &site).await?;
    let chosen = match days {
        Ok(days) => {
            let limits = job.limits(&request, days.unwrap_or_default().0).await?;
            let (site, timezone) = (site.clone(), api.calendar(&site).timezone);
            let product = product.unwrap_or_else(|| detected.to_owned());
            work::run(move || Import::new(&site, &product, rows, &limits, timezone)).await
        }
        Err(error) => Err(error.to_string()),
    };
    let import = match chosen {
        Err(reason) if is_preview => return Ok(ask(&reason, &layout)),
        chosen => {
            chosen.map_err(|reason| ApiError { code: "no_days".into(), ..ApiError::invalid(reason) })?
        }
    };
    let plan = job.plan(&import).await?;
    let mut reply = describe(&import, &plan);
    reply["layout"] = layout_json(&layout);
    reply["badLines"] = bad_lines.into();
    reply["problems"] =
        problems.iter().map(|problem| json!({ "line": problem.line, "reason": problem.reason })).collect();
    if is_preview {
        return Ok(Json(reply));
    }
    let mut number = plan.record.number;
    if !plan.is_known {
        // A proxy may give up on the reply. The import then ends all the same, and a repetition finds it.
        let storing = tokio::spawn(async move {
            let _held = (held, running);
            job.store(&import, plan.record).await
        });
        number = storing.await.map_err(|error| ApiError::of(Code::Internal, error, None))??;
    }
    if number > 0 {
        reply["id"] = record_id(&site, number).into();
        reply["kind"] = import_kind(number).into();
    }
    Ok(Json(reply))
}

fn describe(import: &Import, Plan { record, is_known, replaced_views }: &Plan) -> Value {
    let mut notes = import.notes.clone();
    if *is_known {
        notes.push("These numbers were imported before, so nothing changes.".to_owned());
    } else if *replaced_views > 0 {
        let views = thousands(*replaced_views);
        notes.push(format!("Views of earlier imports that are replaced: {views}."));
    }
    let (known, stored) = if *is_known { (import.len(), 0) } else { (0, import.len()) };
    json!({
        "product": record.product, "firstDay": import.first_day.to_string(), "lastDay": import.last_day.to_string(),
        "views": record.views, "stored": stored, "known": known, "replacedViews": replaced_views,
        "oldRows": import.old.rows, "laterRows": import.later.rows, "notes": notes,
    })
}

struct OwnParameters {
    is_preview: bool,
    product: Option<String>,
}

impl OwnParameters {
    /// Returns the other parameters, too.
    fn take(pairs: Pairs) -> Result<(Self, Vec<(String, String)>), ApiError> {
        let [mut preview, mut product] = [const { String::new() }; 2];
        let mut others = Vec::new();
        for (name, value) in pairs {
            match name.as_str() {
                "preview" => set_once(&mut preview, name, value)?,
                "product" => set_once(&mut product, name, value)?,
                _ => others.push((name, value)),
            }
        }
        if !["", "true", "false"].contains(&preview.as_str()) {
            return Err(ApiError::invalid_field("preview", "is neither true nor false: give one of them"));
        }
        if product.len() > MAX_PRODUCT_BYTES || product.contains(char::is_control) {
            return Err(ApiError::invalid_field(
                "product",
                format!("is not a name: give a line of up to {MAX_PRODUCT_BYTES} bytes"),
            ));
        }
        Ok((
            Self { is_preview: preview == "true", product: (!product.is_empty()).then_some(product) },
            others,
        ))
    }
}

fn ask(question: &str, layout: &Layout) -> Json<Value> {
    Json(json!({ "question": question, "layout": layout_json(layout) }))
}

fn layout_json(Layout { tables, table, columns, date, page, views, visitors }: &Layout) -> Value {
    json!({ "tables": tables, "table": table, "columns": columns, "date": date, "page": page, "views": views, "visitors": visitors })
}

/// Admits one import for each site: the smallest share is rounded up to that.
fn begin(running: &Budget, site: &str) -> Result<Reservation, ApiError> {
    running.reserve(&Owner::default().and("site", site, Share::sixteenths(1)), 1).map_err(|_| {
        ApiError::of(
            Code::ResourceExhausted,
            "another import of this site is running: retry in a moment",
            Some(BUSY_RETRY),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_excludes_only_those_of_its_site() {
        let running = Budget::new(MAX_COMPARISONS);
        let first = begin(&running, "a.example").unwrap();
        assert!(begin(&running, "a.example").is_err());
        assert!(begin(&running, "b.example").is_ok());
        drop(first);
        assert!(begin(&running, "a.example").is_ok());
    }
}
