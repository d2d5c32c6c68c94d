//! Parts that several formats share.

use crate::post::PostedEvent;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::digits::currency_decimals;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::events::json::{self, WrongValue};
use tidemark_model::data::events::list::ListDimension;
use tidemark_model::data::events::refund::is_refund;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, LINK_URL};
use url::{Url, form_urlencoded};

/// Most properties of an event that become dimensions. Blocks have a limited number of columns, which all events of a batch share.
const MAX_PROPERTIES: usize = 16;
/// Start of the dimension of a property whose own name is taken.
const PROPERTY: &str = "property_";
/// Default dimensions that only the sender can know.
const OF_SENDERS: [&str; 9] =
    ["author", "section", "tag", "published_at", "story_length", "reader", "loyalty", "currency", LINK_URL];
/// Longest engaged time of an event. Old versions of Plausible's tracker send the time since 1970.
const MAX_ENGAGED: Duration = Duration::from_secs(30 * 86_400);

pub(super) fn parse_json(body: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(body)
        .or_else(|_| serde_json::from_str(&crate::api::json::readable(body, Some("null"))))
        .map_err(|error| format!("the body is not valid JSON: {error}"))
}

/// Parses a query string, or a form in a body. If a name occurs twice, the last value counts.
pub(super) fn form(encoded: &[u8]) -> BTreeMap<String, String> {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// Returns the fields of an object whose values are texts, numbers or booleans, as a form has them.
pub(super) fn flat(object: &Map<String, Value>) -> BTreeMap<String, String> {
    object.iter().filter_map(|(name, value)| Some((name.clone(), scalar(value)?))).collect()
}

/// Returns a field as text. Numbers and booleans are texts as well, and anything else is empty.
pub(super) fn text(fields: &Value, name: &str) -> String {
    fields.get(name).and_then(scalar).unwrap_or_default()
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Returns the first text that is not empty.
pub(super) fn first<const N: usize>(texts: [String; N]) -> String {
    texts.into_iter().find(|text| !text.is_empty()).unwrap_or_default()
}

/// Parses a time. An empty text is none.
pub(super) fn time_ms(field: &str, time: &str) -> Result<Option<i64>, String> {
    if time.is_empty() {
        return Ok(None);
    }
    json::time_ms(field, &Value::String(time.to_owned())).map(Some).map_err(|error| error.to_string())
}

pub(super) fn wrong(field: &str, value: &str, takes: &'static str) -> String {
    WrongValue::new(field, &Value::String(value.to_owned()), takes).to_string()
}

/// Turns the route after `#` into a path, as the edge's own tracker does with `data-hash`: `/#/cart` is the page `/cart`. `route` is the part of
/// the fragment that follows its first slash.
pub(super) fn with_route(url: &str, route: impl Fn(&str) -> Option<&str>) -> String {
    let Some((page, route)) = url.split_once('#').and_then(|(page, hash)| Some((page, route(hash)?))) else {
        return url.to_owned();
    };
    let (path, query) = page.split_once('?').unwrap_or((page, ""));
    let separator = if route.contains('?') { '&' } else { '?' };
    let path = path.strip_suffix('/').unwrap_or(path);
    if query.is_empty() { format!("{path}/{route}") } else { format!("{path}/{route}{separator}{query}") }
}

/// Adds the tags of a campaign to the address of a page that has none. They are name, source, medium, term and content.
pub(super) fn with_campaign(url: String, tags: [String; 5]) -> String {
    let names = ["utm_campaign", "utm_source", "utm_medium", "utm_term", "utm_content"];
    if url.contains("utm_") || tags.iter().all(String::is_empty) {
        return url;
    }
    let Ok(mut tagged) = Url::parse(&url) else { return url };
    let pairs = names.iter().zip(&tags).filter(|(_, value)| !value.is_empty());
    tagged.query_pairs_mut().extend_pairs(pairs);
    tagged.into()
}

/// Gives an address the parameter `names[0]`, from the first of these names that its query or fragment has.
pub(super) fn with_tag(url: String, names: &[&str]) -> String {
    let (page, fragment) = url.split_once('#').unwrap_or((&url, ""));
    let query = form(page.split_once('?').map_or("", |(_, query)| query).as_bytes());
    let fragment = form(fragment.rsplit('?').next().unwrap_or_default().as_bytes());
    let mut values = names.iter().filter_map(|name| query.get(*name).or_else(|| fragment.get(*name)));
    let value = values.find(|value| !value.is_empty());
    let Some(value) = value.filter(|value| query.get(names[0]) != Some(*value)) else { return url };
    let separator = if page.contains('?') { '&' } else { '?' };
    let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
    format!("{page}{separator}{}={value}", names[0])
}

/// Adds properties to the event, and those that are not nested also as dimensions.
pub(super) fn add_properties(event: &mut PostedEvent<'_>, properties: &Map<String, Value>) {
    if properties.is_empty() {
        return;
    }
    event.properties = Value::Object(properties.clone()).to_string().into();
    let texts = properties
        .iter()
        .filter_map(|(name, value)| Some((name, scalar(value).or_else(|| list(name, value))?)));
    let texts = texts.filter(|(name, value)| !name.is_empty() && !value.is_empty());
    for (name, value) in texts.take(MAX_PROPERTIES) {
        let name =
            if is_derived(name.trim(), event) { format!("{PROPERTY}{}", name.trim()) } else { name.clone() };
        event.dimensions.entry(name.into()).or_insert(value.into());
    }
}

/// Returns true if Tidemark fills a dimension of this event itself, with a meaning that a property of the same name need not have.
fn is_derived(name: &str, event: &PostedEvent<'_>) -> bool {
    match name {
        // Some trackers have no other field for the title of a page.
        "title" => !event.is_view() || event.dimensions.contains_key(name),
        _ => DEFAULT_DIMENSIONS.contains(&name) && !OF_SENDERS.contains(&name),
    }
}

/// Gives properties their names back if the schema has dimensions of the user under these names.
pub(super) fn restore_own_names(event: &mut PostedEvent<'_>, own_defaults: &[String]) {
    for name in own_defaults {
        if let Some(value) = event.dimensions.remove(&*format!("{PROPERTY}{name}")) {
            event.dimensions.insert(name.clone().into(), value);
        }
    }
}

/// Returns several authors or tags as the value of their dimension.
fn list(name: &str, value: &Value) -> Option<String> {
    Some(ListDimension::from_name(name)?.join(value.as_array()?.iter().filter_map(Value::as_str)))
}

/// Adds a dimension, unless it is empty.
pub(super) fn add_dimension(event: &mut PostedEvent<'_>, name: &str, value: String) {
    if !value.is_empty() {
        event.dimensions.insert(name.to_owned().into(), value.into());
    }
}

/// Adds a value, if the text is a number that is not negative.
pub(super) fn add_value(event: &mut PostedEvent<'_>, name: &str, value: &str) {
    match value.parse::<f64>() {
        Ok(value) if !value.is_finite() || json::needs_smaller_unit(name, &value.into()) => {
            event.unreadable_values.push(name.to_owned())
        }
        Ok(value) if value >= 0.0 => _ = event.values.insert(name.to_owned(), value.round() as i64),
        _ => {}
    }
}

/// Adds the time for which a visitor was engaged, in milliseconds.
pub(super) fn add_engaged(event: &mut PostedEvent<'_>, ms: &str) {
    add_value(event, "engaged_ms", ms);
    event.values.retain(|name, value| name != "engaged_ms" || *value < MAX_ENGAGED.as_millis() as i64);
}

/// Adds an amount of money in the smallest unit of its currency, and the currency. Returns false if the text is not an amount.
pub(super) fn add_revenue(event: &mut PostedEvent<'_>, amount: &str, currency: &str) -> bool {
    let currency = currency.trim().to_ascii_uppercase();
    let is_given = !amount.trim().is_empty();
    let amount =
        if is_refund(&event.kind) { amount.replacen(['-', '−'], "", 1) } else { amount.to_owned() };
    let amount = parse_amount(&amount)
        .map(|amount| (amount * 10_f64.powi(currency_decimals(&currency).into())).round() as i64);
    if is_given && amount.is_none() {
        event.unreadable_values.push("revenue_cents".to_owned());
    }
    event.values.extend(amount.map(|amount| ("revenue_cents".to_owned(), amount)));
    add_dimension(event, "currency", currency);
    amount.is_some()
}

/// Reads an amount as programs and shops write it: `1234.5`, `1,234.50`, `1.234,50 €`. A negative one is none.
pub(super) fn parse_amount(text: &str) -> Option<f64> {
    let amount = text.trim().parse().ok().or_else(|| written_amount(text));
    amount.filter(|amount: &f64| amount.is_finite() && *amount >= 0.0)
}

fn written_amount(text: &str) -> Option<f64> {
    let text = text.trim_matches(|c: char| !c.is_ascii_digit() && !"+-−.,".contains(c));
    let text = text.replace([' ', '\u{a0}', '\u{202f}', '\'', '’'], "");
    let (whole, fraction) = match text.rfind(['.', ',']) {
        Some(at) if is_decimal_mark(&text[..at], &text[at..]) => (&text[..at], &text[at + 1..]),
        _ => (text.as_str(), ""),
    };
    let groups: Vec<&str> = whole.split(['.', ',']).collect();
    // Groups of two digits are usual in India.
    let is_grouped = groups.iter().skip(1).all(|group| matches!(group.len(), 2 | 3))
        && !(whole.contains('.') && whole.contains(','));
    let digits = groups.concat();
    let is_number = digits.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    format!("{digits}.{fraction}").parse().ok().filter(|_| is_grouped && is_number)
}

/// Returns false if the last mark of an amount, at the start of `rest`, separates thousands. Programs write decimals with a point, so a comma before
/// three digits is no decimal mark.
fn is_decimal_mark(whole: &str, rest: &str) -> bool {
    let is_thousand =
        rest.starts_with(',') && rest.len() == 4 && !whole.contains('.') && !matches!(whole, "" | "0");
    !is_thousand && !whole.contains(&rest[..1])
}

/// Hashes the id of a browser as that of a visitor is hashed.
pub(super) fn device_hash(id: &str) -> Option<u64> {
    (!id.is_empty()).then(|| visitor_hash(id.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_in_the_smallest_unit_of_their_currency() {
        let cents = |amount: &str, currency: &str| {
            let mut event = PostedEvent::default();
            add_revenue(&mut event, amount, currency);
            event.values.get("revenue_cents").copied()
        };
        for (amount, currency, expected) in [
            ("19.99", "EUR", Some(1999)),
            ("12.345", "USD", Some(1235)),
            ("1200", "JPY", Some(1200)),
            ("1,200", "jpy", Some(1200)),
            ("1.234", "KWD", Some(1234)),
            ("1,234.50", "", Some(123_450)),
            ("1.234,50 €", "EUR", Some(123_450)),
            ("1 234,50", "EUR", Some(123_450)),
            ("$1,234,567", "USD", Some(123_456_700)),
            ("1.234.567", "EUR", Some(123_456_700)),
            ("12,50", "EUR", Some(1250)),
            ("0,125", "EUR", Some(13)),
            ("CHF 1'250.00", "CHF", Some(125_000)),
            ("1e3", "EUR", Some(100_000)),
            ("0", "EUR", Some(0)),
            ("₹1,23,456.00", "INR", Some(12_345_600)),
            (",50", "EUR", Some(50)),
            ("-5", "EUR", None),
            ("1.2,3.4", "EUR", None),
            ("free", "EUR", None),
            ("", "EUR", None),
            ("inf", "EUR", None),
            ("12.50 19.99", "EUR", None),
        ] {
            assert_eq!(cents(amount, currency), expected, "{amount:?} {currency}");
        }
    }

    #[test]
    fn tags_of_a_campaign_are_added_to_an_address_without_any() {
        let tagged = |url: &str, name: &str| {
            with_campaign(url.to_owned(), [name, "letter", "", "", ""].map(str::to_owned))
        };
        assert_eq!(
            tagged("https://a.example/?x=1", "a b"),
            "https://a.example/?x=1&utm_campaign=a+b&utm_source=letter"
        );
        assert_eq!(tagged("https://a.example/?utm_source=x", "a"), "https://a.example/?utm_source=x");
        assert_eq!(tagged("/path", "a"), "/path");
    }
}
