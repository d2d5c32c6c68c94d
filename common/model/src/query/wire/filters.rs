//! Filters on the wire.

use super::parse_any_field;
use crate::data::excerpt::quoted;
use crate::data::schema::{KIND_FIELD, Schema};
use crate::data::web::canonical;
use crate::query::{Field, Filter, KIND, Predicate, QueryError, ValuePart};
use std::collections::BTreeSet;
use tidemark_proto::v1;

/// Returns the name by which a filter selects kinds of events. The schema may have taken the usual one.
pub fn kind_filter_name(schema: &Schema) -> &'static str {
    if schema.has_name(KIND) { KIND_FIELD } else { KIND }
}

pub(super) fn parse_filters(filters: &[v1::Filter], schema: &Schema) -> Result<Vec<Filter>, QueryError> {
    let parsed = filters.iter().enumerate().map(|(at, filter)| {
        let field = if filter.dimension == kind_filter_name(schema) {
            Field::Dimension(KIND_FIELD.to_owned())
        } else {
            parse_any_field(&filter.dimension, schema, format!("filters[{at}].dimension"))?
        };
        let refuse = |message| QueryError::new(format!("filters[{at}]"), message);
        let predicate = parse_predicate(filter).map_err(refuse)?;
        if let Field::Date(derived) = field {
            derived.check(&predicate).map_err(refuse)?;
        }
        Ok(Filter { predicate: predicate.for_field(&field), field })
    });
    parsed.collect()
}

impl Predicate {
    /// Parses the condition of a filter.
    ///
    /// # Errors
    /// If the filter does not have exactly one condition.
    pub fn parse(filter: &v1::Filter) -> Result<Self, String> {
        parse_predicate(filter)
    }

    /// Replaces the sites of a list by their names, and removes `www.` from a prefix. Conditions on sites are tested against names.
    #[must_use]
    pub fn with_site_names(mut self) -> Self {
        if let Self::In(sites) | Self::NotIn(sites) = &mut self {
            let names = sites.iter().map(|site| canonical::site(site).unwrap_or(site.into()).into_owned());
            *sites = names.collect();
        }
        if let Self::Prefix(prefix) | Self::NotPrefix(prefix) = &mut self
            && let Some(rest) =
                prefix.strip_prefix("www.").filter(|rest| rest.contains('.') && !rest.starts_with("www."))
        {
            *prefix = rest.to_owned();
        }
        self
    }
}

fn parse_predicate(filter: &v1::Filter) -> Result<Predicate, String> {
    // New values are trimmed, but stored ones can have white space around them.
    let spellings = |value: &String| {
        let trimmed = value.trim();
        [value.clone(), if trimmed.is_empty() { value.clone() } else { trimmed.to_owned() }]
    };
    let set = |values: &[String]| (!values.is_empty()).then(|| values.iter().flat_map(spellings).collect());
    let part = filter.part.as_deref().map(parse_part).transpose()?;
    let given = [
        set(&filter.r#in).map(Predicate::In),
        set(&filter.not_in).map(Predicate::NotIn),
        filter.prefix.clone().map(Predicate::Prefix),
        filter.not_prefix.clone().map(Predicate::NotPrefix),
        filter.suffix.clone().map(Predicate::Suffix),
        filter.not_suffix.clone().map(Predicate::NotSuffix),
        filter.contains.clone().map(Predicate::Contains),
        filter.not_contains.clone().map(Predicate::NotContains),
        filter.contains_any_case.clone().map(Predicate::ContainsAnyCase),
        part.map(Predicate::Part),
    ];
    let mut given = given.into_iter().flatten();
    match (given.next(), given.next()) {
        (Some(predicate), None) => Ok(predicate),
        _ => Err("give exactly one of in, notIn, prefix, notPrefix, suffix, notSuffix, contains, notContains and part"
            .to_owned()),
    }
}

fn parse_part(text: &str) -> Result<ValuePart, String> {
    let numbers = text.split_once('/').and_then(|(index, count)| {
        Some(ValuePart { index: index.parse().ok()?, count: count.parse().ok()? })
    });
    numbers
        .filter(|part| part.index < part.count)
        .ok_or_else(|| format!("{} is not a part: give 0/16 to 15/16 and the like", quoted(text)))
}

pub(super) fn filter_to_wire(filter: &Filter, kind_name: &str) -> v1::Filter {
    let list = |values: &BTreeSet<String>| values.iter().cloned().collect();
    let name = if filter.field.dimension() == Some(KIND_FIELD) { kind_name } else { filter.field.name() };
    let mut wire = v1::Filter { dimension: name.to_owned(), ..v1::Filter::default() };
    match filter.predicate.on_item() {
        Predicate::In(values) => wire.r#in = list(values),
        Predicate::NotIn(values) => wire.not_in = list(values),
        Predicate::Prefix(prefix) => wire.prefix = Some(prefix.clone()),
        Predicate::NotPrefix(prefix) => wire.not_prefix = Some(prefix.clone()),
        Predicate::Suffix(suffix) => wire.suffix = Some(suffix.clone()),
        Predicate::NotSuffix(suffix) => wire.not_suffix = Some(suffix.clone()),
        Predicate::Contains(text) => wire.contains = Some(text.clone()),
        Predicate::NotContains(text) => wire.not_contains = Some(text.clone()),
        Predicate::ContainsAnyCase(text) => wire.contains_any_case = Some(text.clone()),
        Predicate::Part(part) => wire.part = Some(format!("{}/{}", part.index, part.count)),
        Predicate::List(..) => unreachable!("an item is no list"),
        Predicate::Url(_) | Predicate::Forms(_) | Predicate::Spellings(_) | Predicate::Moved(_) => {
            unreachable!("a query is encoded before its URLs are matched")
        }
    }
    wire
}
