//! Measures as queries write them: `views`, `load_ms.p95`, `sum(revenue_cents, purchase)`.

use super::derived::DerivedMeasure;
use super::similar::did_you_mean;
use super::{QueryColumn, QueryError, QueryMeasure, Statistic, UnknownName};
use crate::data::excerpt::quoted;
use crate::data::frames::measure::moments::VisitorPart;
use crate::data::schema::{Aggregate, Measure, Schema};

const FUNCTIONS: &str =
    "count(KIND), unique(visitor, KIND), sum(VALUE, KIND) or distribution(VALUE, KIND).p95";

/// Splits a list of measures at the commas between them.
pub fn split_measures(list: &str) -> impl Iterator<Item = &str> {
    split_outside_parentheses(list, ',').map(str::trim).filter(|measure| !measure.is_empty())
}

/// Splits a measure into its name or definition, and its statistic: `load_ms` and `p95`.
pub fn split_statistic(measure: &str) -> (&str, Option<&str>) {
    let name = split_outside_parentheses(measure, '.').next().unwrap_or(measure);
    (name, measure.get(name.len() + 1..))
}

/// Returns both sides of a ratio; `None` for any other measure.
pub fn split_ratio(measure: &str) -> Option<(&str, &str)> {
    let first = split_outside_parentheses(measure, '/').next()?;
    Some((first.trim(), measure.get(first.len() + 1..)?.trim()))
}

/// Names of kinds and values may contain any separator.
fn split_outside_parentheses(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut depth = 0_usize;
    text.split(move |letter| {
        match letter {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == separator && depth == 0
    })
}

/// Measures of a query, and their inputs.
#[derive(Default)]
pub(super) struct ParsedMeasures {
    pub(super) measures: Vec<QueryMeasure>,
    pub(super) columns: Vec<QueryColumn>,
    pub(super) definitions: Vec<Measure>,
}

impl ParsedMeasures {
    pub(super) fn parse(names: &[String], schema: &Schema) -> Result<Self, QueryError> {
        let default = [schema.measures()[0].name.clone()];
        let names = if names.is_empty() { &default[..] } else { names };
        let mut parsed = Self::default();
        for (at, asked) in names.iter().enumerate() {
            parsed.push(asked, schema, &format!("measures[{at}]"))?;
        }
        Ok(parsed)
    }

    fn push(&mut self, asked: &str, schema: &Schema, field: &str) -> Result<(), QueryError> {
        // A valid ratio was replaced by its inputs.
        if split_ratio(asked).is_some() {
            let remedy = "give two counts, sums or numbers of visitors, like count(signup)/visitors";
            return Err(QueryError::new(field, format!("{} is not a ratio: {remedy}", quoted(asked))));
        }
        let (name, suffix) = split_statistic(asked);
        let definition = resolve(name, schema, field)?;
        let statistic =
            parse_statistic(&definition, suffix).map_err(|message| QueryError::new(field, message))?;
        if self.measures.iter().any(|measure| measure.name == asked) {
            return Err(QueryError::new(field, "is listed already"));
        }
        let column = self.columns.iter().position(|column| column.name == name).unwrap_or(self.columns.len());
        if column == self.columns.len() {
            self.columns.push(QueryColumn { name: name.to_owned(), aggregate: definition.aggregate.clone() });
            self.definitions.push(definition);
        }
        self.measures.push(QueryMeasure { name: asked.to_owned(), column, statistic });
        Ok(())
    }
}

fn resolve(name: &str, schema: &Schema, field: &str) -> Result<Measure, QueryError> {
    if schema.active_measures().contains(&name) {
        return Ok(Measure { name: name.to_owned(), aggregate: Aggregate::Active, event_kind: None });
    }
    if let Some(part) = VisitorPart::parse(name) {
        return Ok(Measure { name: name.to_owned(), aggregate: Aggregate::Moments(part), event_kind: None });
    }
    if name.contains('(') {
        return define(name, schema).map_err(|message| QueryError::new(field, message));
    }
    schema.measure(name).cloned().ok_or_else(|| {
        let stored_names = schema.measures().iter().map(|measure| measure.name.as_str());
        let derived = DerivedMeasure::all_of(schema).map(|measure| measure.name);
        let valid_names: Vec<&str> =
            stored_names.chain(derived).chain(schema.active_measures().iter().copied()).collect();
        let hint = did_you_mean(name, valid_names.iter().copied());
        let names = valid_names.join(", ");
        let message =
            format!("{} is not a measure: {hint}give one of {names}; or write {FUNCTIONS}", quoted(name));
        QueryError::unknown(field, UnknownName::Measure(name.to_owned()), message)
    })
}

fn define(text: &str, schema: &Schema) -> Result<Measure, String> {
    let Some(mut measure) = Measure::from_definition(text).filter(has_plain_arguments) else {
        return Err(format!(
            "{} is not a measure: write {FUNCTIONS}, without quotes, and with | between kinds",
            quoted(text)
        ));
    };
    if let Some(kinds) = &mut measure.event_kind {
        *kinds = kinds.split('|').map(str::trim).collect::<Vec<_>>().join("|");
    }
    match measure.aggregate.value() {
        Some(value) if !schema.reads_value(value) && !schema.misses_value(value) => {
            Err(format!("the setting `measures` leaves out the value {value}: add a measure that reads it"))
        }
        _ => Ok(measure),
    }
}

/// Arguments with quotes or further commas would match no event, and the answer would be a plausible 0.
fn has_plain_arguments(measure: &Measure) -> bool {
    let kinds = measure.event_kind.iter().flat_map(|kinds| kinds.split('|'));
    kinds.chain(measure.aggregate.value()).map(str::trim).all(|argument| {
        !argument.is_empty() && !argument.starts_with(['"', '\'']) && !argument.contains([',', '(', ')'])
    })
}

fn parse_statistic(measure: &Measure, suffix: Option<&str>) -> Result<Statistic, String> {
    let name = &measure.name;
    match (&measure.aggregate, suffix) {
        (Aggregate::Distribution(_), Some("max")) => Ok(Statistic::Max),
        (Aggregate::Distribution(_), Some("mean")) => Ok(Statistic::Mean),
        (Aggregate::Distribution(_), Some("count")) => Ok(Statistic::Count),
        (Aggregate::Distribution(_), _) => suffix.and_then(parse_percentile).ok_or_else(|| {
            format!("{name} is a distribution: give {name} with .p50, .p95, .p99, .max, .mean or .count, or any of .p1 to .p99")
        }),
        (_, None) => Ok(Statistic::Value),
        (Aggregate::Sum(value), Some(part)) => {
            let kinds = measure.event_kind.as_ref().map(|kinds| format!(", {kinds}")).unwrap_or_default();
            Err(format!("{name} is not a distribution and has no .{part}: give {name}, or distribution({value}{kinds}).{part}"))
        }
        (_, Some(part)) => Err(format!("{name} is not a distribution and has no .{part}: give {name}")),
    }
}

fn parse_percentile(text: &str) -> Option<Statistic> {
    let percent: u8 = text.strip_prefix('p')?.parse().ok()?;
    (1..=99).contains(&percent).then(|| Statistic::Quantile(f64::from(percent) / 100.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, schema: &Schema) -> Result<ParsedMeasures, QueryError> {
        ParsedMeasures::parse(&split_measures(text).map(str::to_owned).collect::<Vec<_>>(), schema)
    }

    #[test]
    fn separators_within_parentheses_belong_to_names() {
        let text = "views, distribution(price.Net, cart/add | Form: Sent).p75,,distribution(price.Net, cart/add | Form: Sent).max";
        let parsed = parse(text, &Schema::default()).unwrap();
        assert_eq!((parsed.measures.len(), parsed.columns.len()), (3, 2));
        assert_eq!(parsed.measures[1].statistic, Statistic::Quantile(0.75));
        assert_eq!(parsed.definitions[1].aggregate, Aggregate::Distribution("price.Net".to_owned()));
        assert_eq!(parsed.definitions[1].event_kind.as_deref(), Some("cart/add|Form: Sent"));
        assert_eq!(split_ratio("count(a/b) / views"), Some(("count(a/b)", "views")));
    }

    #[test]
    fn a_mistake_is_an_error_and_never_a_zero() {
        for (text, remedy) in [
            ("count(a, b)", "| between kinds"),
            ("sum(price, a, b)", "| between kinds"),
            ("count('signup')", "without quotes"),
            ("count(a)+count(b)", "count(KIND)"),
            ("count(signup", "count(KIND)"),
            ("sum()", "sum(VALUE, KIND)"),
            ("sum(price,)", "sum(VALUE, KIND)"),
            ("unique(signup)", "unique(visitor, KIND)"),
            ("p95(price)", "distribution(VALUE, KIND).p95"),
            ("engaged_ms.p95", "distribution(engaged_ms).p95"),
            ("load_ms.p100", ".p1 to .p99"),
            ("load_ms.p0", ".p1 to .p99"),
            ("load_ms.p95/views", "two counts"),
        ] {
            let error = parse(text, &Schema::default()).err().expect(text);
            assert!(error.message.contains(remedy), "{text}: {error}");
        }
    }

    #[test]
    fn a_default_value_that_the_schema_leaves_out_is_refused() {
        let schema = Schema::new(Vec::new(), vec!["views=count(view)".parse().unwrap()]).unwrap();
        assert!(parse("sum(price)", &schema).is_ok());
        assert!(parse("sum(bytes)", &schema).is_err_and(|error| error.message.contains("leaves out")));
    }
}
