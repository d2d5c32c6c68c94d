//! Mixpanel: events for its import API.
//!
//! The request and the handling of responses follow the pages *Import Events*, *Event Deduplication*, *400 Bad Request*, *413 Payload Too Large* and *429 Too
//! Many Requests* of Mixpanel's documentation.
//!
//! The event's name is the kind, and `$insert_id` is the id of the event: Mixpanel removes duplicates with the same name, time, `distinct_id`
//! and `$insert_id`. A batch with invalid events gets 400, and its other events are imported.

use crate::batch::{Batch, BatchLimits};
use crate::destination::{Destination, SendError};
use crate::event::{ArchivedEvent, text};
use crate::mapping::Mapping;
use crate::secret::Secret;
use crate::services::http;
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::time::EventTime;
use url::Url;

/// Address of projects in the United States.
pub(crate) const ADDRESS: &str = "https://api.mixpanel.com";
/// The documentation allows 2,000 events, and 10 MB or 2 MB. Commas and brackets need the rest.
const LIMITS: BatchLimits = BatchLimits { events: 2_000, bytes: 2_000_000 };
/// Longest description of a refused event in the log.
const REASON_CHARS: usize = 200;

#[derive(Debug)]
pub(crate) struct Mixpanel {
    client: reqwest::Client,
    import: Url,
    token: Secret,
    mapping: Mapping,
}

/// Response about a batch of which some events are invalid.
#[derive(Debug, Deserialize)]
struct PartlyImported {
    num_records_imported: u64,
    #[serde(default)]
    failed_records: Vec<Value>,
}

impl Mixpanel {
    /// Creates a destination. `token` is that of the project.
    ///
    /// # Errors
    /// If the address cannot be used.
    pub(crate) fn new(address: &Url, token: Secret, mapping: Mapping) -> Result<Self, String> {
        let import = address.join("/import?strict=1").map_err(|error| error.to_string())?;
        Ok(Self { client: http::client()?, import, token, mapping })
    }
}

#[async_trait::async_trait]
impl Destination for Mixpanel {
    fn limits(&self) -> BatchLimits {
        LIMITS
    }

    fn encode(&self, event: &ArchivedEvent) -> Vec<u8> {
        let mut properties = self.mapping.flat_object(event);
        properties.remove("id");
        properties.insert("time".to_owned(), event.time().as_unix_ms().into());
        properties.insert("$insert_id".to_owned(), event.id.to_string().into());
        // An empty text is valid: the event belongs to no user.
        properties.entry("distinct_id").or_insert_with(|| "".into());
        json!({ "event": text(&event.fields.kind), "properties": properties }).to_string().into_bytes()
    }

    async fn send(&self, batch: &Batch, now: EventTime) -> Result<u64, SendError> {
        let body = [&b"["[..], &batch.joined(), b"]"].concat();
        let request = self
            .client
            .post(self.import.clone())
            .basic_auth(self.token.expose(), Some(""))
            .header(CONTENT_TYPE, "application/json")
            .body(body);
        let reply = http::send(request, now).await?;
        match reply.status {
            StatusCode::OK => Ok(0),
            StatusCode::BAD_REQUEST => match serde_json::from_slice::<PartlyImported>(&reply.body) {
                Ok(partly) => {
                    let refused = batch.events().saturating_sub(partly.num_records_imported);
                    let first = partly.failed_records.first().map(ToString::to_string).unwrap_or_default();
                    let first: String = first.chars().take(REASON_CHARS).collect();
                    tracing::error!(events = refused, first, "Mixpanel refuses events");
                    Ok(refused)
                }
                // The response lists each invalid event, so that of a smaller batch can be read.
                Err(_) if reply.is_cut() && batch.records.len() > 1 => Err(SendError::TooLarge),
                Err(_) => Err(reply.into_error()),
            },
            _ => Err(reply.into_error()),
        }
    }
}
