//! Configuration of destinations.

use crate::destination::Destination;
use crate::event::{ArchivedEvent, EventId};
use crate::exporter::SegmentExporter;
use crate::filter::EventFilter;
use crate::mapping::Mapping;
use crate::secret::Secret;
use crate::services::datadog::Datadog;
use crate::services::file::FileFolder;
use crate::services::kafka::Kafka;
use crate::services::mixpanel::Mixpanel;
use crate::services::webhook::Webhook;
use crate::services::{datadog, mixpanel};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use tidemark_history::export::{self, DestinationName, Exporter, ExporterParts};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use url::Url;

/// Largest number of destinations of a cluster. Each takes memory for a segment and a batch on every node.
pub const MAX_DESTINATIONS: usize = 16;

/// Invalid setting of a destination. Correct it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("destinations.{name}{}{setting}: {message}", if setting.is_empty() { "" } else { "." })]
pub struct ConfigError {
    /// Name of the destination.
    pub name: String,
    /// Setting at fault; empty if it is the whole table.
    pub setting: &'static str,
    /// The problem, and valid values.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ServiceKind {
    Webhook,
    File,
    Mixpanel,
    Datadog,
    Kafka,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct DestinationTable {
    kind: ServiceKind,
    /// URL of the service, folder for files, or brokers of Kafka. Mixpanel and Datadog have defaults.
    address: Option<String>,
    /// Topic of Kafka.
    topic: Option<String>,
    secret_file: Option<PathBuf>,
    secret_env: Option<String>,
    /// Conditions, all of which an event must meet.
    #[serde(default)]
    filter: Vec<String>,
    /// Fields of the event by their name in the output.
    #[serde(default)]
    mapping: BTreeMap<String, String>,
    /// Start of the first bucket to export. Without it, all raw events that are kept go out.
    since: Option<toml::Value>,
}

/// Unchecked settings of a destination.
#[derive(Clone, Debug, PartialEq)]
pub struct DestinationSettings {
    name: DestinationName,
    table: DestinationTable,
}

impl FromStr for DestinationSettings {
    type Err = String;

    /// Parses `NAME={kind="webhook", address="..."}`, in the syntax of TOML.
    fn from_str(text: &str) -> Result<Self, String> {
        let example = "give NAME={kind=\"file\", address=\"/folder\"}";
        let parsed: toml::Table =
            text.parse().map_err(|error: toml::de::Error| format!("{}: {example}", error.message()))?;
        let mut tables = parsed.into_iter();
        let (Some((name, table)), None) = (tables.next(), tables.next()) else {
            return Err(example.to_owned());
        };
        let name: DestinationName = name.parse().map_err(|error| format!("{error}"))?;
        let table =
            table.try_into().map_err(|error: toml::de::Error| format!("{name}: {}", error.message()))?;
        Ok(Self { name, table })
    }
}

/// Destination that is ready for use.
#[derive(Clone, Debug)]
pub struct DestinationConfig {
    pub(crate) name: DestinationName,
    pub(crate) filter: EventFilter,
    pub(crate) since: Option<EventTime>,
    pub(crate) service: Arc<dyn Destination>,
}

impl DestinationConfig {
    /// Checks the settings of all destinations, and reads their secrets.
    ///
    /// # Errors
    /// Names the setting to correct.
    pub fn check_all(all: &[DestinationSettings], schema: &Schema) -> Result<Vec<Self>, ConfigError> {
        let error = |settings: &DestinationSettings, message: String| ConfigError {
            name: settings.name.to_string(),
            setting: "",
            message,
        };
        for (at, settings) in all.iter().enumerate() {
            if all[..at].iter().any(|other| other.name == settings.name) {
                return Err(error(settings, "is there twice: give each destination its own name".to_owned()));
            }
        }
        if let Some(surplus) = all.get(MAX_DESTINATIONS) {
            return Err(error(surplus, format!("is one too many: at most {MAX_DESTINATIONS} are possible")));
        }
        all.iter().map(|settings| settings.check(schema)).collect()
    }
}

impl export::Destination for DestinationConfig {
    fn exporter(&self, parts: ExporterParts) -> Box<dyn Exporter> {
        Box::new(SegmentExporter::new(self.clone(), parts))
    }

    fn name(&self) -> &DestinationName {
        &self.name
    }

    fn gets(&self, event: &v1::Event, bucket: BucketStart) -> bool {
        let is_due = self.since.is_none_or(|since| bucket >= BucketStart::containing(since));
        // Filters do not test the id.
        let id = EventId::of(&v1::Block::default(), bucket, 0);
        is_due && self.filter.passes(&ArchivedEvent { id, fields: event.clone() })
    }
}

impl DestinationSettings {
    fn check(&self, schema: &Schema) -> Result<DestinationConfig, ConfigError> {
        let table = &self.table;
        let at = |setting| move |message| ConfigError { name: self.name.to_string(), setting, message };
        let secret = Secret::read(table.secret_file.as_ref(), table.secret_env.as_ref());
        let secret = secret.map_err(at("secret_file"))?;
        let mapping = Mapping::parse(&table.mapping, schema).map_err(at("mapping"))?;
        let needed = |why: &str| secret.clone().ok_or_else(|| format!("is missing: {why}"));
        if table.topic.is_some() && table.kind != ServiceKind::Kafka {
            return Err(at("topic")("only Kafka has topics: remove it".to_owned()));
        }
        let service: Arc<dyn Destination> = match table.kind {
            ServiceKind::Webhook => {
                let secret = needed("it signs the batches").map_err(at("secret_file"))?;
                let address = self.url(None).map_err(at("address"))?;
                Arc::new(Webhook::new(address, &secret, mapping).map_err(at("secret_file"))?)
            }
            ServiceKind::Mixpanel => {
                let token = needed("give the token of the project").map_err(at("secret_file"))?;
                let address = self.url(Some(mixpanel::ADDRESS)).map_err(at("address"))?;
                Arc::new(Mixpanel::new(&address, token, mapping).map_err(at("address"))?)
            }
            ServiceKind::Datadog => {
                let key = needed("give an API key").map_err(at("secret_file"))?;
                let address = self.url(Some(datadog::ADDRESS)).map_err(at("address"))?;
                Arc::new(Datadog::new(&address, key, mapping).map_err(at("address"))?)
            }
            ServiceKind::Kafka => {
                if secret.is_some() {
                    return Err(at("secret_file")(
                        "brokers with a login are not supported: remove it".to_owned(),
                    ));
                }
                let topic = table.topic.clone().ok_or_else(|| "is missing: name the topic".to_owned());
                let brokers = self.brokers().map_err(at("address"))?;
                Arc::new(Kafka::new(brokers, topic.map_err(at("topic"))?, mapping))
            }
            ServiceKind::File => {
                let folder = table.address.as_ref().filter(|folder| PathBuf::from(folder).is_absolute());
                let folder = folder.ok_or_else(|| "give an absolute folder, like /var/lib/events".to_owned());
                Arc::new(FileFolder { folder: folder.map_err(at("address"))?.into(), mapping })
            }
        };
        Ok(DestinationConfig {
            name: self.name.clone(),
            filter: EventFilter::parse(&table.filter, schema).map_err(at("filter"))?,
            since: table.since.as_ref().map(parse_since).transpose().map_err(at("since"))?,
            service,
        })
    }

    /// Returns the address as a URL.
    fn url(&self, default: Option<&str>) -> Result<Url, String> {
        let url = self.table.address.as_deref().or(default).and_then(|text| Url::parse(text).ok());
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
        url.ok_or_else(|| "give a URL, like https://example.com/events".to_owned())
    }
}

impl DestinationSettings {
    fn brokers(&self) -> Result<Vec<String>, String> {
        let is_broker = |text: &str| {
            text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        let brokers = self.table.address.iter().flat_map(|text| text.split(','));
        let brokers: Vec<String> = brokers.map(|broker| broker.trim().to_owned()).collect();
        if !brokers.is_empty() && brokers.iter().all(|broker| is_broker(broker)) {
            Ok(brokers)
        } else {
            Err("give brokers, like kafka-1:9092,kafka-2:9092".to_owned())
        }
    }
}

/// Parses a day or a time. Relative times would move with each start of the node.
fn parse_since(value: &toml::Value) -> Result<EventTime, String> {
    // TOML has times as well, without quotes.
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let day = || EventTime::parse_rfc3339(&format!("{text}T00:00:00Z"));
    let time = EventTime::parse_rfc3339(&text).or_else(|_| day());
    time.map_err(|_| format!("{text:?} is not a time: give a day like 2026-12-21, or 2026-12-21T10:00:00Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Vec<DestinationConfig>, String> {
        let settings = [text.parse()?];
        DestinationConfig::check_all(&settings, &Schema::default()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_valid_destination_has_a_kind_and_an_address() {
        let checked = check(r#"out={kind="file", address="/tmp/x", since="2026-12-21"}"#).unwrap();
        assert_eq!(checked[0].name.as_str(), "out");
        assert_eq!(checked[0].since.unwrap().to_string(), "2026-12-21T00:00:00Z");
        let checked =
            check(r#"out={kind="file", address="/tmp/x", since=2026-12-21T10:00:00+01:00}"#).unwrap();
        assert_eq!(checked[0].since.unwrap().to_string(), "2026-12-21T09:00:00Z");
    }

    #[test]
    fn errors_name_the_setting_and_valid_values() {
        for (text, error) in [
            (r#"k={kind="kafka", topic="t"}"#, "destinations.k.address: give brokers"),
            (r#"k={kind="kafka", topic="t", address="kafka://a"}"#, "destinations.k.address: give brokers"),
            (r#"k={kind="kafka", address="a:1"}"#, "destinations.k.topic: is missing"),
            (r#"k={kind="file", address="/x", topic="t"}"#, "destinations.k.topic: only Kafka"),
            (r#"m={kind="mixpanel"}"#, "destinations.m.secret_file: is missing: give the token"),
            (
                r#"d={kind="datadog", address="datadog"}"#,
                "destinations.d.secret_file: is missing: give an API key",
            ),
            ("out", "give NAME="),
            ("out=1", "out: "),
            (r#"a.b={kind="file"}"#, "a: unknown field `b`"),
            (r#""a/b"={kind="file"}"#, "letters, digits"),
            (r#"out={kind="fax"}"#, "`webhook`"),
            (r#"out={kind="file", adress="/tmp"}"#, "`address`"),
            (r#"out={kind="file"}"#, "destinations.out.address: give an absolute folder"),
            (r#"out={kind="file", address="x"}"#, "destinations.out.address: give an absolute folder"),
            (
                r#"out={kind="file", address="/x", filter=["devise=x"]}"#,
                "destinations.out.filter: \"devise\"",
            ),
            (r#"out={kind="file", address="/x", mapping={a="b"}}"#, "destinations.out.mapping: \"b\""),
            (r#"out={kind="file", address="/x", since="-7d"}"#, "destinations.out.since: \"-7d\""),
            (
                r#"out={kind="webhook", address="https://a.example"}"#,
                "destinations.out.secret_file: is missing",
            ),
            (r#"out={kind="webhook", secret_file="/no/such"}"#, "cannot read the secret in /no/such"),
            (r#"out={kind="webhook", secret_env="NO_SUCH_VARIABLE"}"#, "NO_SUCH_VARIABLE is not set"),
        ] {
            let message = check(text).unwrap_err();
            assert!(message.contains(error), "{text}: {message}");
        }
    }

    #[test]
    fn names_are_unique_and_their_number_is_limited() {
        let all = |names: &mut dyn Iterator<Item = String>| -> Vec<DestinationSettings> {
            names.map(|name| format!(r#"{name}={{kind="file", address="/x"}}"#).parse().unwrap()).collect()
        };
        let error = |settings: &[DestinationSettings]| {
            DestinationConfig::check_all(settings, &Schema::default()).unwrap_err().to_string()
        };
        let twice = all(&mut ["a", "b", "a"].map(str::to_owned).into_iter());
        assert!(error(&twice).starts_with("destinations.a: is there twice"));
        assert!(error(&all(&mut (0..17).map(|n| format!("d{n}")))).contains("at most 16"));
    }
}
