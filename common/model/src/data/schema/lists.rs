//! Combines the lists of dimensions and measures in settings.
//!
//! Invariant: settings that are valid stay valid if a later version has more defaults, and the user's names keep their meanings.

use super::own::{LATEST_DIMENSIONS, knows_later_defaults};
use super::{
    DEFAULT_DIMENSIONS, IMPORT_MEASURES, MAX_DIMENSIONS, MAX_MEASURES, Measure, OPTIONAL_DEFAULTS, REVENUE,
    Schema, SchemaError,
};

/// Prefix of a listed dimension that means the default of its name, like `default.tag`.
const DEFAULT_PREFIX: &str = "default.";

/// Dimensions and measures as settings give them.
///
/// A default gives way to a user's dimension or measure of the same name. The last defaults also give way if added names need their room.
#[derive(Clone, Debug, Default)]
pub struct SchemaLists {
    /// Default dimensions, or a list that replaces them.
    pub dimensions: Vec<String>,
    /// Default measures, or a list that replaces them.
    pub measures: Vec<Measure>,
    /// True if the user has written `measures`. The measures of imports are then the user's, even if the list equals the defaults.
    pub has_written_measures: bool,
    /// Further dimensions.
    pub added_dimensions: Vec<String>,
    /// Further measures. One with a listed name takes the place of that measure.
    pub added_measures: Vec<Measure>,
}

impl SchemaLists {
    /// Makes the schema.
    ///
    /// # Errors
    /// If the user's own names do not make a valid schema: see [`Schema::new`].
    pub fn into_schema(mut self) -> Result<Schema, SchemaError> {
        let latest_defaults = self.settle_latest_defaults();
        let Self { dimensions: listed, mut measures, added_dimensions, added_measures, .. } = self;
        let mut own_names = added_dimensions.clone();
        if !knows_later_defaults(&listed) {
            own_names.extend_from_slice(&listed);
        }
        let mut dimensions: Vec<String> = listed.iter().map(|entry| listed_name(entry).to_owned()).collect();
        let defaults = Schema::default();
        let mut own_dimensions = own_entries(&dimensions, &added_dimensions, defaults.dimensions());
        let latest = dimensions.iter().filter(|name| LATEST_DIMENSIONS.contains(&name.as_str()));
        own_dimensions.extend(latest.filter(|name| !latest_defaults.contains(name)).cloned());
        let own_measures = own_entries(&measures, &added_measures, defaults.measures());
        dimensions
            .retain(|name| own_dimensions.contains(name) || own_measures.iter().all(|own| own.name != *name));
        measures.retain(|measure| own_measures.contains(measure) || !own_dimensions.contains(&measure.name));

        for name in &added_dimensions {
            if !dimensions.contains(name) {
                make_room(&mut dimensions, &own_dimensions, MAX_DIMENSIONS);
                dimensions.push(name.clone());
            }
        }
        // All replacements come first, so that none of them loses its place to make room.
        for listed in &mut measures {
            if let Some(added) = added_measures.iter().find(|added| added.name == listed.name) {
                listed.clone_from(added);
            }
        }
        for measure in added_measures {
            if !measures.contains(&measure) {
                make_room(&mut measures, &own_measures, MAX_MEASURES);
                measures.push(measure);
            }
        }
        let mut schema = Schema::new(dimensions, measures)?.with_own_defaults(&own_names);
        schema.presumed_own =
            schema.own_defaults.iter().filter(|name| !added_dimensions.contains(name)).cloned().collect();
        schema.presumed_own.retain(|name| !LATEST_DIMENSIONS.contains(&name.as_str()));
        Ok(schema.with_latest_defaults(&latest_defaults))
    }

    /// Returns the listed names that mean [latest defaults](Schema::is_latest_default). Those that the user has, too, leave the lists, so that the user's names
    /// keep their order.
    fn settle_latest_defaults(&mut self) -> Vec<String> {
        let mut defaults = Vec::new();
        let lists_all =
            LATEST_DIMENSIONS.iter().all(|name| self.dimensions.iter().any(|entry| entry == name));
        for &name in LATEST_DIMENSIONS {
            if !lists_all && !self.dimensions.contains(&format!("{DEFAULT_PREFIX}{name}")) {
                continue;
            }
            // In tables, a dimension would take the name of a value's column.
            let mut measures = self.measures.iter().chain(&self.added_measures);
            if self.added_dimensions.iter().any(|added| added == name)
                || measures.any(|measure| measure.aggregate.value() == Some(name))
            {
                self.dimensions.retain(|entry| listed_name(entry) != name);
            } else {
                defaults.push(name.to_owned());
            }
        }
        if !self.has_written_measures && self.measures == Schema::default().measures {
            for name in IMPORT_MEASURES {
                if self.added_measures.iter().any(|added| added.name == name) {
                    self.measures.retain(|measure| measure.name != name);
                } else {
                    defaults.push(name.to_owned());
                }
            }
        }
        defaults
    }

    /// Returns the listed defaults that have given their room to added names, in the schema of these lists.
    pub fn displaced(&self, schema: &Schema) -> Vec<String> {
        let dimensions = self.dimensions.iter().map(|entry| listed_name(entry));
        let names = dimensions.chain(self.measures.iter().map(|measure| measure.name.as_str()));
        names.filter(|name| !schema.has_name(name)).map(str::to_owned).collect()
    }
}

fn listed_name(entry: &str) -> &str {
    entry.strip_prefix(DEFAULT_PREFIX).filter(|name| DEFAULT_DIMENSIONS.contains(name)).unwrap_or(entry)
}

fn own_entries<T: Clone + PartialEq>(listed: &[T], added: &[T], defaults: &[T]) -> Vec<T> {
    listed.iter().filter(|entry| !defaults.contains(entry)).chain(added).cloned().collect()
}

/// Removes the last default of a full list.
fn make_room<T: PartialEq>(list: &mut Vec<T>, own: &[T], limit: usize) {
    if list.len() >= limit
        && let Some(at) = list.iter().rposition(|entry| !own.contains(entry))
    {
        list.remove(at);
    }
}

impl Schema {
    /// Returns the names of the default dimensions and measures that this schema lacks or defines otherwise. The dashboard needs them.
    pub fn missing_defaults(&self) -> Vec<String> {
        let dimensions = DEFAULT_DIMENSIONS.into_iter().filter(|&name| self.dimension_index(name).is_none());
        let measures = Self::default()
            .measures
            .into_iter()
            .filter(|default| self.measure(&default.name) != Some(default))
            // Goals define their own sums, so any measure that keeps the value suffices.
            .filter(|default| default.name != REVENUE || !self.reads_value(REVENUE))
            // Only an import needs these, and it names them if they are missing.
            .filter(|default| !IMPORT_MEASURES.contains(&default.name.as_str()));
        let names = dimensions.map(str::to_owned).chain(measures.map(|measure| measure.name));
        names.filter(|name| !OPTIONAL_DEFAULTS.contains(&name.as_str())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::RESERVED;

    fn defaults() -> SchemaLists {
        let Schema { dimensions, measures, .. } = Schema::default();
        SchemaLists { dimensions, measures, ..SchemaLists::default() }
    }

    fn count(name: &str) -> Measure {
        format!("{name}=count(own)").parse().unwrap()
    }

    #[test]
    fn added_names_follow_the_defaults() {
        assert_eq!(defaults().into_schema(), Ok(Schema::default()));
        let added_dimensions = vec!["plan".to_owned(), "device".to_owned()];
        let lists = SchemaLists { added_dimensions, added_measures: vec![count("signups")], ..defaults() };
        let schema = lists.into_schema().unwrap();
        assert_eq!(schema.dimensions(), [defaults().dimensions, vec!["plan".to_owned()]].concat());
        assert_eq!(schema.measures(), [defaults().measures, vec![count("signups")]].concat());
        assert!(schema.missing_defaults().is_empty());
    }

    #[test]
    fn every_default_gives_way_to_a_name_of_the_user() {
        let measures = defaults().measures.into_iter().map(|measure| measure.name);
        for name in measures.chain(defaults().dimensions) {
            for lists in [
                SchemaLists { measures: vec![count(&name)], ..defaults() },
                SchemaLists { added_measures: vec![count(&name)], ..defaults() },
            ] {
                assert_eq!(lists.into_schema().unwrap().measure(&name), Some(&count(&name)));
            }
            for lists in [
                SchemaLists { dimensions: vec![name.clone()], ..defaults() },
                SchemaLists { added_dimensions: vec![name.clone()], ..defaults() },
            ] {
                assert!(lists.into_schema().unwrap().dimension_index(&name).is_some(), "{name}");
            }
        }
        assert_eq!(RESERVED, ["site", "url", "time", "active"], "all other names belong to users");
    }

    #[test]
    fn a_later_default_is_the_users_if_it_is_added_or_in_a_list_with_few_of_them() {
        let all = DEFAULT_DIMENSIONS.join(" ");
        for (listed, added, own) in [
            (all.as_str(), "plan", ""),
            (all.as_str(), "plan device city", "city"),
            (
                "device tag subdivision visit_entry currency loyalty",
                "",
                "tag subdivision visit_entry currency loyalty",
            ),
            ("tag subdivision city visit_entry currency loyalty", "", ""),
            ("subdivision city tag reader", "", ""),
            ("tag visit_entry visit_story", "", ""),
            ("default.tag city", "", "city"),
            (all.as_str(), "visit_term", "visit_term"),
            ("tag visit_entry visit_story visit_channel default.visit_term", "", "visit_channel"),
        ] {
            let [dimensions, added_dimensions] =
                [listed, added].map(|names| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
            let schema = SchemaLists { dimensions, added_dimensions, ..defaults() }.into_schema().unwrap();
            assert_eq!(schema.own_defaults().join(" "), own, "{listed} + {added}");
            assert!(schema.dimension_index("tag").is_some());
        }
        assert!(
            SchemaLists { dimensions: vec!["default.plan".to_owned()], ..defaults() }.into_schema().is_err()
        );
    }

    #[test]
    fn a_listed_name_that_was_a_default_stays_one_unless_it_is_added() {
        let names = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let earlier = Schema::new(names("tag city reader"), defaults().measures).unwrap();
        let lists = SchemaLists {
            dimensions: names("tag city reader loyalty"),
            added_dimensions: names("city"),
            ..defaults()
        };
        let schema = lists.into_schema().unwrap().following(&earlier.with_own_defaults(&names("reader")));
        assert_eq!(schema.own_defaults(), ["city", "reader", "loyalty"]);
        assert!(!schema.has_presumed_names());
    }

    /// Returns the columns of exported rows and events.
    fn columns(schema: &Schema) -> [Vec<String>; 2] {
        let mut rows = schema.dimensions.clone();
        rows.extend(schema.measures.iter().map(|measure| measure.name.clone()));
        rows.sort_by_key(|name| schema.column_rank(name));
        let mut events = [schema.dimensions(), schema.values(), &["more".to_owned()]].concat();
        events.sort_by_key(|name| schema.event_column_rank(name));
        [rows, events]
    }

    #[test]
    fn settings_without_the_latest_defaults_keep_all_their_columns_in_place() {
        let full = Vec::from_iter((0..34).map(|at| format!("d{at}"))).join(" ");
        let imports = "imported_views=sum(imported_views) imported_visitors=sum(imported_visitors)";
        for (dimensions, measures) in [
            ("", ""),
            ("", imports),
            ("plan visit_term visit_channel", "a=sum(a) imported_visitors=sum(imported_visitors) z=sum(z)"),
            ("imported_views", "visit_term=count(x) old=sum(imported_visitors) m=sum(visit_medium)"),
            (full.as_str(), ""),
        ] {
            let added_dimensions = Vec::from_iter(dimensions.split_whitespace().map(str::to_owned));
            let added_measures: Vec<Measure> =
                measures.split_whitespace().map(|line| line.parse().unwrap()).collect();
            let dimensions = [&defaults().dimensions[..30], &added_dimensions[..]].concat();
            let measures = [&defaults().measures[..16], &added_measures[..]].concat();
            let without_latest =
                Schema::new(dimensions.clone(), measures.clone()).unwrap().with_latest_defaults(&[]);
            for lists in [
                SchemaLists { added_dimensions, added_measures, ..defaults() },
                SchemaLists { dimensions, measures, has_written_measures: true, ..defaults() },
            ] {
                let schema = lists.into_schema().unwrap();
                assert_eq!(schema.own_defaults(), without_latest.own_defaults());
                for (now, before) in columns(&schema).into_iter().zip(columns(&without_latest)) {
                    assert_eq!(now[..before.len()], before);
                }
            }
        }
    }

    #[test]
    fn a_redefined_measure_keeps_its_place() {
        let schema =
            SchemaLists { added_measures: vec![count("views")], ..defaults() }.into_schema().unwrap();
        assert_eq!(schema.measures()[0], count("views"), "queries without a measure take the first");
        assert_eq!(schema.missing_defaults(), ["views"]);
    }

    #[test]
    fn an_own_measure_of_revenue_is_not_a_missing_default() {
        let own: Measure = "revenue_cents=sum(revenue_cents, purchase)".parse().unwrap();
        let schema = SchemaLists { added_measures: vec![own.clone()], ..defaults() }.into_schema().unwrap();
        assert_eq!(schema.measure(REVENUE), Some(&own));
        assert!(schema.missing_defaults().is_empty());
    }

    #[test]
    fn two_meanings_of_the_user_for_one_name_are_refused() {
        for name in ["title", "views", "plan"] {
            let other = format!("{name}=count(other)").parse().unwrap();
            for lists in [
                SchemaLists { added_measures: vec![count(name), other], ..defaults() },
                SchemaLists {
                    added_dimensions: vec![name.to_owned()],
                    added_measures: vec![count(name)],
                    ..defaults()
                },
            ] {
                assert_eq!(lists.into_schema(), Err(SchemaError::Taken(name.to_owned())));
            }
        }
    }

    #[test]
    fn a_measure_of_the_user_keeps_its_rank_under_the_name_of_an_optional_default() {
        let schema = SchemaLists { added_measures: vec![count("monthly_readers")], ..defaults() }
            .into_schema()
            .unwrap();
        assert_eq!(["monthly_readers", "weekly_readers"].map(|name| schema.column_rank(name)), [0, 3]);
    }

    #[test]
    fn the_last_defaults_make_room_for_added_names() {
        let add = |dimensions: usize, measures: usize| {
            let added_dimensions = (0..dimensions).map(|at| format!("d{at}")).collect();
            let added_measures = (0..measures).map(|at| count(&format!("m{at}"))).collect();
            SchemaLists { added_dimensions, added_measures, ..defaults() }.into_schema()
        };
        let SchemaLists { mut dimensions, mut measures, .. } = defaults();
        let free = (MAX_DIMENSIONS - dimensions.len(), MAX_MEASURES - measures.len());
        assert!(add(free.0, free.1).unwrap().missing_defaults().is_empty());
        let last = [dimensions.pop().unwrap(), measures.pop().unwrap().name];
        // The last five dimensions are optional.
        assert_eq!(add(free.0 + 6, free.1 + 1).unwrap().missing_defaults(), ["depth_marks"]);
        assert_eq!(defaults().displaced(&add(free.0 + 1, free.1 + 1).unwrap()), last);
        assert!(add(24, 0).unwrap().missing_defaults().is_empty());
        assert!(add(MAX_DIMENSIONS, MAX_MEASURES).is_ok());
        assert!(add(MAX_DIMENSIONS + 1, 0).is_err() && add(0, MAX_MEASURES + 1).is_err());
    }
}
