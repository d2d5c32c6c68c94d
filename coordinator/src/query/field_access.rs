//! Access of queries to the dimensions and values that events have and the schema lacks.
//!
//! Invariant: the decision follows from the name alone, so a refusal tells nothing about the events.

use tidemark_model::data::events::personal_names::is_personal;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::schema::{MORE_NAMES, MORE_PREFIX, Schema};
use tidemark_model::query::Query;
use tidemark_server::settings::Flag;

const ALL: &str = "*";

tidemark_server::settings! {
    /// Names outside the schema that callers without the scope `events` may query.
    #[derive(Clone, Debug)]
    pub struct FieldAccess {
        /// Names outside the schema that need only the scope query; * is all
        ///
        /// plan,tax allows only more.plan and measures like sum(tax), and an empty list allows none. Personal names such as email always need
        /// the scope. Give all coordinators the same list.
        pub query_fields: Vec<String> = vec![ALL.to_owned()]
            => Flag::new("NAME", parse_name).list().format(|names| names.join(",")).under("Access"),
    }
}

/// The query reads a name that needs the scope `events`. Use a token that has it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HiddenField {
    /// The name is a personal one.
    #[error("{} is personal data: use a token that also has the scope events", quoted(.0))]
    Personal(String),
    /// The setting lacks the name.
    #[error("{} is not in the setting query_fields: add it, or use a token that also has the scope events", quoted(.0))]
    Unlisted(String),
}

impl FieldAccess {
    /// Checks the groups, filters and measures of a caller without the scope `events`.
    pub(crate) fn check(&self, query: &Query, schema: &Schema) -> Result<(), HiddenField> {
        for name in query.all_dimensions().into_iter().filter_map(|name| name.strip_prefix(MORE_PREFIX)) {
            // The fact `ignored` tells every caller the names, too, but not which events have them.
            let lists_names = name == MORE_NAMES && query.group_by.len() == 1 && query.filters.is_empty();
            if !lists_names && schema.dimension_index(name).is_none() {
                self.check_name(name)?;
            }
        }
        // The maximum of a value, or its sum in a small row, is the value of one event.
        for name in query.columns.iter().filter_map(|column| column.aggregate.value()) {
            if !schema.reads_value(name) {
                self.check_name(name)?;
            }
        }
        Ok(())
    }

    /// Checks a name that the schema lacks.
    pub(crate) fn check_name(&self, name: &str) -> Result<(), HiddenField> {
        if is_personal(name) {
            Err(HiddenField::Personal(name.to_owned()))
        } else if self.query_fields.iter().any(|listed| listed == ALL || listed == name) {
            Ok(())
        } else {
            Err(HiddenField::Unlisted(name.to_owned()))
        }
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let name = text.strip_prefix(MORE_PREFIX).unwrap_or(text);
    if is_personal(name) {
        return Err(format!(
            "{name} is a personal name, which always needs the scope events: leave it out, or add it to the schema"
        ));
    }
    if name != ALL && name.contains(ALL) {
        return Err(format!("{name} is a pattern: give whole names, or only *"));
    }
    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_refuses_entries_that_would_have_no_effect() {
        assert_eq!(parse_name(" more.plan").unwrap(), "plan");
        assert!(parse_name("more.email").is_err() && parse_name("utm_*").is_err());
    }
}
