//! Valid saved views, and their JSON. They are records of the owners' settings, which editors may change.

use super::{AppState, FILTERS, NewRecord, check_filters, short_line};
use crate::api::http::refused;
use crate::cluster::settings;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::web::canonical::{is_site_list, listed_sites};
use tidemark_model::owner::view::saved_views;
use tidemark_model::owner::{Content, change};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use tonic::Code;

const NAME: Field = Field::required("name", Text).about("One line.").example("Acme");
const TIMEZONE: Field =
    Field::optional("timezone", Text).about("Only for several sites. Default: the one that they have now.");
const VIEW: Shape = Object(
    "SavedView",
    &[Field::required("id", Text), NAME, Field::required("sites", Shape::TEXTS), FILTERS, TIMEZONE],
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewView {
    name: String,
    #[serde(default)]
    filters: Vec<v1::Filter>,
    timezone: Option<String>,
}

impl NewRecord for NewView {
    type Checked = v1::SavedView;

    const NOUN: &str = "view";
    const EXAMPLE: &str = r#"{"name": "Acme", "filters": [{"dimension": "tag", "in": ["sponsor-acme"]}]}"#;
    const REQUEST: Shape = Object("NewSavedView", &[NAME, FILTERS, TIMEZONE]);
    const REPLY: Shape = Object("SavedViews", &[Field::required("views", List(&VIEW))]);
    const HAS_GROUPS: bool = true;

    fn list(
        app: &AppState,
        caller: &Caller,
        sites: String,
    ) -> impl Future<Output = Result<Value, ApiError>> + Send {
        Self::exchange(app, caller, sites, None, None)
    }

    fn check(self, app: &AppState, sites: &str) -> Result<v1::SavedView, ApiError> {
        let timezone = match self.timezone {
            None if is_site_list(sites) => app.queries.calendar(sites).timezone.to_string(),
            None if self.filters.is_empty() => {
                return Err(ApiError::invalid_field(
                    "filters",
                    "are missing: give at least one, or several sites",
                ));
            }
            None => String::new(),
            Some(name) if is_site_list(sites) => name
                .parse::<Timezone>()
                .map_err(|error| ApiError::invalid_field("timezone", error))?
                .to_string(),
            Some(_) => {
                return Err(ApiError::invalid_field("timezone", "is only for several sites: leave it out"));
            }
        };
        check_filters(app, &self.filters)?;
        Ok(v1::SavedView { name: short_line("name", "name", &self.name)?, filters: self.filters, timezone })
    }

    async fn exchange(
        app: &AppState,
        caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> Result<Value, ApiError> {
        let holder = caller.holder().unwrap_or_default();
        let attempt = app.queries.unique_name();
        if let Some(view) = add {
            let record = v1::OwnerRecord {
                id: format!("{attempt:016x}"),
                sites: listed_sites(&site).map(str::to_owned).collect(),
                author: holder.to_owned(),
                created_ms: app.queries.now().as_unix_ms(),
                content: Some(Content::View(view)),
                is_suspended: false,
            };
            let save = |version: &mut _| change::save_view(version, record.clone()).map_err(refused);
            settings::change(&app.peers, attempt, save).await?;
        } else if let Some(id) = delete {
            let delete = |version: &mut _| change::delete_view(version, holder, &site, &id).map_err(refused);
            settings::change(&app.peers, attempt, delete).await?;
        }
        let followed = app.peers.settings.wait_until_known().await;
        let followed = followed.ok_or_else(|| ApiError::of(Code::Unavailable, settings::UNKNOWN, None))?;
        let mut views = Vec::from_iter(saved_views(&followed.settings.version, &site));
        views.retain(|(record, _)| {
            record.sites.iter().all(|site| caller.may(Scope::Query, site).is_ok())
                && record.sites.iter().any(|site| !followed.settings.is_removed(site))
        });
        views.sort_by_key(|(_, view)| view.name.to_lowercase());
        Ok(json!({ "views": views.into_iter().map(to_json).collect::<Value>() }))
    }
}

fn to_json((record, view): (&v1::OwnerRecord, &v1::SavedView)) -> Value {
    let mut json =
        json!({ "id": record.id, "name": view.name, "sites": record.sites, "filters": view.filters });
    if !view.timezone.is_empty() {
        json["timezone"] = json!(view.timezone);
    }
    json
}
