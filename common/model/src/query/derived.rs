//! Measures that are computed from several others at the end of a query.
//!
//! Differences and ratios do not merge, so nodes send the sums. A schema has a derived measure if it has the sums. A measure of the schema with the
//! same name takes precedence. A query may also divide any two counts, sums or numbers of visitors.

use super::partial::Partial;
use super::statistic::order_key;
use super::{MAX_PARTS, Query, QueryColumn, split_ratio, split_statistic};
use crate::data::schema::{ACTIVE, Aggregate, Schema};
use tidemark_proto::v1;
use v1::value::Kind;

/// Built-in name of a [`Formula`].
#[derive(Debug, PartialEq, Eq)]
pub struct DerivedMeasure {
    /// Name in queries.
    pub name: &'static str,
    sum: &'static str,
    minus: Option<&'static str>,
    per: Option<&'static str>,
}

const fn derived(
    name: &'static str,
    sum: &'static str,
    minus: Option<&'static str>,
    per: Option<&'static str>,
) -> DerivedMeasure {
    DerivedMeasure { name, sum, minus, per }
}

const READ_DEPTH: &str = "read_depth";

static DERIVED: [DerivedMeasure; 7] = [
    derived("bounces", "visits", Some("continued_visits"), None),
    derived("bounce_rate", "visits", Some("continued_visits"), Some("visits")),
    derived("exits", "visit_views", Some("continued_views"), None),
    derived("exit_rate", "visit_views", Some("continued_views"), Some("visit_views")),
    derived("views_per_visit", "visit_views", None, Some("visits")),
    derived("visit_duration_ms", "visit_ms", None, Some("visits")),
    derived(READ_DEPTH, "depth_gains", None, Some("depth_views")),
];

impl DerivedMeasure {
    /// Returns the derived measures that a schema has.
    pub fn all_of(schema: &Schema) -> impl Iterator<Item = &'static Self> + '_ {
        DERIVED.iter().filter(|derived| derived.is_in(schema))
    }

    /// Returns true if the measure is a ratio, which has no total over several rows.
    pub fn is_ratio(&self) -> bool {
        self.per.is_some()
    }

    fn is_in(&self, schema: &Schema) -> bool {
        let is_sum = |name: &str| {
            let measure = schema.measure(name);
            measure.is_some_and(|measure| matches!(measure.aggregate, Aggregate::Count | Aggregate::Sum(_)))
        };
        schema.measure(self.name).is_none() && self.inputs().all(is_sum)
    }

    fn inputs(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.sum).chain(self.minus).chain(self.per)
    }

    fn formula(&self) -> Formula {
        Formula {
            name: self.name.to_owned(),
            sum: self.sum.to_owned(),
            minus: self.minus.map(str::to_owned),
            per: self.per.map(str::to_owned),
        }
    }
}

/// Formula of a derived measure: (`sum` - `minus`) / `per`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Formula {
    /// Name in the query.
    pub name: String,
    sum: String,
    minus: Option<String>,
    per: Option<String>,
}

impl Formula {
    /// Returns the formula of a built-in name or a ratio; `None` for any other measure. The check of the query finds unknown inputs.
    pub fn parse(name: &str, schema: &Schema) -> Option<Self> {
        if let Some(derived) = DerivedMeasure::all_of(schema).find(|derived| derived.name == name) {
            return Some(derived.formula());
        }
        let ratio = Self::parse_ratio(name)?;
        let is_nested =
            DerivedMeasure::all_of(schema).any(|derived| ratio.inputs().any(|input| input == derived.name));
        let has_no_range = ratio.inputs().any(|input| schema.active_measures().contains(&input));
        (!is_nested && !has_no_range).then_some(ratio)
    }

    fn parse_ratio(name: &str) -> Option<Self> {
        let (sum, per) = split_ratio(name)?;
        let has_plain_numbers = [sum, per].into_iter().all(|input| {
            !["", ACTIVE].contains(&input)
                && split_ratio(input).is_none()
                && split_statistic(input).1.is_none()
        });
        has_plain_numbers.then(|| Self {
            name: name.to_owned(),
            sum: sum.to_owned(),
            minus: None,
            per: Some(per.to_owned()),
        })
    }

    /// Returns true if the measure is a ratio, which has no total over several rows.
    pub fn is_ratio(&self) -> bool {
        self.per.is_some()
    }

    /// Returns the measure that is divided, and the one that divides it.
    pub(crate) fn sides(&self) -> (&str, Option<&str>) {
        (&self.sum, self.per.as_deref())
    }

    fn inputs(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.sum).chain(&self.minus).chain(&self.per).map(String::as_str)
    }

    /// Returns true if the formula needs a column.
    pub(super) fn reads(&self, column: &QueryColumn) -> bool {
        self.inputs().any(|input| input == column.name)
    }

    /// Returns the sort key of each row of a partial.
    pub(super) fn order_keys(&self, partial: &Partial, query: &Query) -> Vec<u64> {
        (0..partial.len()).map(|row| self.order_key(partial, query, row)).collect()
    }

    pub(super) fn order_key(&self, partial: &Partial, query: &Query, row: usize) -> u64 {
        self.order_key_with(query, |column| partial.measures[column].number(row))
    }

    pub(super) fn order_key_with(&self, query: &Query, number: impl Fn(usize) -> u64) -> u64 {
        order_key(
            self.compute(|name| query.columns.iter().position(|column| column.name == name).map(&number)),
        )
    }

    /// Computes the number from its inputs; `None` without a number, or if the ratio has no denominator.
    fn compute(&self, input: impl Fn(&str) -> Option<u64>) -> Option<Kind> {
        let minus = self.minus.as_deref().map_or(Some(0), &input)?;
        // A visit may continue after the end of a time step, and is subtracted in the next one.
        let difference = input(&self.sum)?.saturating_sub(minus);
        match &self.per {
            None => Some(Kind::Integer(difference)),
            Some(per) => {
                let ratio = difference as f64 / input(per).filter(|&per| per > 0)? as f64;
                // Readers who began before a time step add to its depth, but not to its views.
                Some(Kind::Number(if self.name == READ_DEPTH { ratio.min(100.0) } else { ratio }))
            }
        }
    }
}

impl Query {
    /// Encodes the derived order for nodes, if the query has one.
    pub fn derived_order_to_wire(&self) -> Option<v1::DerivedOrder> {
        let measure = self.derived_order.as_ref()?.name.clone();
        Some(v1::DerivedOrder { measure, limit: self.node_limit(self.limit) })
    }

    /// Orders the rows as a coordinator asks. Does nothing if the measure is unknown, or the query lacks its inputs.
    pub fn set_derived_order(&mut self, wire: &v1::DerivedOrder) {
        let has_input = |name: &str| self.columns.iter().any(|column| column.name == name);
        let sum = &self.columns[self.order_column()].name;
        let derived = DERIVED.iter().find(|derived| derived.name == wire.measure);
        let formula = derived.map(DerivedMeasure::formula).or_else(|| Formula::parse_ratio(&wire.measure));
        self.derived_order = formula.filter(|formula| formula.sum == *sum && formula.inputs().all(has_input));
        if self.derived_order.is_some() {
            self.limit = (wire.limit as usize).clamp(1, self.limit);
        }
    }
}

/// Query for derived measures.
#[derive(Clone, Debug)]
pub struct DerivedQuery {
    /// Query for the sums that nodes have.
    pub inputs: v1::Query,
    /// Measures of the answer, in the order of the request, each with its formula if it has one.
    measures: Vec<(String, Option<Formula>)>,
    /// Value for [`Query::derived_order`] of the inputs.
    pub order: Option<Formula>,
}

impl DerivedQuery {
    /// Returns the query for the inputs; `None` if `query` asks for no derived measure.
    pub fn of(query: &v1::Query, schema: &Schema) -> Option<Self> {
        // The check of the query refuses so long a list.
        if query.measures.len() > MAX_PARTS + DERIVED.len() {
            return None;
        }
        query.measures.iter().find_map(|name| Formula::parse(name, schema))?;
        let mut inputs = v1::Query { measures: Vec::new(), ..query.clone() };
        let mut measures = Vec::new();
        for name in &query.measures {
            let formula = Formula::parse(name, schema);
            for input in
                formula.as_ref().map_or_else(|| vec![name.as_str()], |formula| formula.inputs().collect())
            {
                if !inputs.measures.iter().any(|measure| measure == input) {
                    inputs.measures.push(input.to_owned());
                }
            }
            measures.push((name.clone(), formula));
        }
        let order_by = match query.order_by.as_str() {
            "" => Some(0),
            name => query.measures.iter().position(|measure| measure == name),
        };
        // An unknown name stays in the query, whose check reports it.
        let order = order_by.and_then(|at| measures[at].1.clone());
        if let Some(formula) = &order {
            inputs.order_by.clone_from(&formula.sum);
        }
        Some(Self { inputs, measures, order })
    }

    /// Converts the answer to the query for the inputs.
    pub fn finish(&self, mut answer: v1::Answer) -> v1::Answer {
        let first = self.inputs.measures.first();
        let keys = answer.columns.iter().position(|column| Some(column) == first).unwrap_or_default();
        // A user's dimension may have the name of a derived measure.
        let position = |name: &str| (keys..answer.columns.len()).find(|&at| answer.columns[at] == name);
        let prefixes: &[&str] =
            if answer.columns.len() > keys + self.inputs.measures.len() { &["", "versus."] } else { &[""] };
        let mut columns = answer.columns[..keys].to_vec();
        let mut numbers = Vec::new();
        for prefix in prefixes {
            for (name, formula) in &self.measures {
                let name = format!("{prefix}{name}");
                numbers.push(match formula {
                    None => ColumnSource::Copied(position(&name)),
                    Some(formula) => ColumnSource::computed(formula, prefix, position),
                });
                columns.push(name);
            }
        }
        for row in &mut answer.rows {
            let computed: Vec<v1::Value> = numbers.iter().map(|number| number.read(row)).collect();
            row.values.truncate(keys);
            row.values.extend(computed);
        }
        answer.columns = columns;
        answer
    }
}

enum ColumnSource<'a> {
    /// Column of the inputs.
    Copied(Option<usize>),
    /// Formula, with the columns of its inputs.
    Computed(&'a Formula, Vec<(&'a str, usize)>),
}

impl<'a> ColumnSource<'a> {
    fn computed(formula: &'a Formula, prefix: &str, position: impl Fn(&str) -> Option<usize>) -> Self {
        let columns =
            formula.inputs().filter_map(|input| Some((input, position(&format!("{prefix}{input}"))?)));
        Self::Computed(formula, columns.collect())
    }

    fn read(&self, row: &v1::Row) -> v1::Value {
        let (derived, inputs) = match self {
            &Self::Copied(at) => return at.and_then(|at| row.values.get(at)).cloned().unwrap_or_default(),
            Self::Computed(derived, inputs) => (derived, inputs),
        };
        let input = |name: &str| {
            let &(_, at) = inputs.iter().find(|(input, _)| *input == name)?;
            match row.values.get(at)?.kind {
                Some(Kind::Integer(integer)) => Some(integer),
                _ => None,
            }
        };
        v1::Value { kind: derived.compute(input) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(measures: &[&str]) -> v1::Query {
        v1::Query {
            site: "a.example".to_owned(),
            measures: measures.iter().map(|&measure| measure.to_owned()).collect(),
            group_by: vec!["url".to_owned()],
            ..v1::Query::default()
        }
    }

    #[test]
    fn the_read_depth_is_at_most_100() {
        let formula = DERIVED.iter().find(|derived| derived.name == READ_DEPTH).unwrap().formula();
        for (gains, depth) in [(199, 99.5), (201, 100.0)] {
            let computed = formula.compute(|name| Some(if name == "depth_gains" { gains } else { 2 }));
            assert_eq!(computed, Some(Kind::Number(depth)));
        }
    }

    fn answer(columns: &[&str], rows: &[(&str, &[u64])]) -> v1::Answer {
        let integer = |&number: &u64| v1::Value { kind: Some(Kind::Integer(number)) };
        let row = |&(url, numbers): &(&str, &[u64])| {
            let url = v1::Value { kind: Some(Kind::Text(url.to_owned())) };
            v1::Row { values: std::iter::once(url).chain(numbers.iter().map(integer)).collect() }
        };
        v1::Answer {
            columns: std::iter::once("url").chain(columns.iter().copied()).map(str::to_owned).collect(),
            rows: rows.iter().map(row).collect(),
            facts: Some(v1::Facts::default()),
        }
    }

    #[test]
    fn a_query_without_derived_measures_stays_as_it_is() {
        assert!(DerivedQuery::of(&query(&["views", "visits"]), &Schema::default()).is_none());
        assert!(DerivedQuery::of(&query(&[]), &Schema::default()).is_none());
        let own =
            ["exits=sum(doors)", "visit_views=sum(visit_view)", "continued_views=count(view_continued)"];
        let own = own.iter().map(|line| line.parse().unwrap()).collect();
        let own = Schema::new(Vec::new(), own).unwrap();
        assert!(DerivedQuery::of(&query(&["exits"]), &own).is_none(), "the schema takes precedence");
        assert_eq!(
            DerivedMeasure::all_of(&own).map(|derived| derived.name).collect::<Vec<_>>(),
            ["exit_rate"]
        );
    }

    #[test]
    fn a_derived_measure_is_replaced_by_its_inputs() {
        let derived = DerivedQuery::of(&query(&["exits", "views"]), &Schema::default()).unwrap();
        assert_eq!(derived.inputs.measures, ["visit_views", "continued_views", "views"]);
        assert_eq!(
            (derived.inputs.order_by.as_str(), derived.order.as_ref().unwrap().name.as_str()),
            ("visit_views", "exits")
        );
        let inputs =
            answer(&["visit_views", "continued_views", "views"], &[("/b", &[5, 1, 5]), ("/d", &[1, 2, 1])]);
        let finished = derived.finish(inputs);
        let expected = answer(&["exits", "views"], &[("/b", &[4, 5]), ("/d", &[0, 1])]);
        assert_eq!((finished.columns, finished.rows), (expected.columns, expected.rows));
    }

    #[test]
    fn a_ratio_takes_two_plain_numbers() {
        let ratio = "count(cart/add) / visitors";
        let derived = DerivedQuery::of(&query(&[ratio]), &Schema::default()).unwrap();
        assert_eq!(derived.inputs.measures, ["count(cart/add)", "visitors"]);
        let finished = derived.finish(answer(&["count(cart/add)", "visitors"], &[("/a", &[1, 8])]));
        assert_eq!(finished.columns, ["url", ratio]);
        assert_eq!(finished.rows[0].values[1].kind, Some(Kind::Number(0.125)));
        for other in ["views/", "views/views/views", "load_ms.p95/views", "views/active", "bounces/visits"] {
            assert_eq!(Formula::parse(other, &Schema::default()), None, "{other}");
        }
    }

    #[test]
    fn a_list_of_measures_past_the_limit_is_not_read() {
        assert!(
            DerivedQuery::of(&query(&["exits"; MAX_PARTS + DERIVED.len()]), &Schema::default()).is_some()
        );
        assert!(
            DerivedQuery::of(&query(&["exits"; MAX_PARTS + DERIVED.len() + 1]), &Schema::default()).is_none()
        );
    }

    #[test]
    fn ratios_have_no_number_without_a_denominator_and_are_compared() {
        let asked = v1::Query { versus: "week".to_owned(), ..query(&["bounce_rate"]) };
        let derived = DerivedQuery::of(&asked, &Schema::default()).unwrap();
        let columns = ["visits", "continued_visits", "versus.visits", "versus.continued_visits"];
        let finished = derived.finish(answer(&columns, &[("/a", &[4, 1, 0, 0])]));
        assert_eq!(finished.columns, ["url", "bounce_rate", "versus.bounce_rate"]);
        let numbers: Vec<_> = finished.rows[0].values[1..].iter().map(|value| value.kind.clone()).collect();
        assert_eq!(numbers, [Some(Kind::Number(0.75)), None]);
    }

    #[test]
    fn no_derived_measure_collides_with_a_name_of_the_user() {
        let defaults = Schema::default();
        for DerivedMeasure { name, .. } in &DERIVED {
            let names = vec![(*name).to_owned()];
            let query = v1::Query { measures: names.clone(), ..v1::Query::default() };
            let measures = [defaults.measures(), &[format!("{name}=count(own)").parse().unwrap()]].concat();
            assert!(DerivedQuery::of(&query, &Schema::new(Vec::new(), measures).unwrap()).is_none());

            let with_dimension = Schema::new(names.clone(), defaults.measures().to_vec()).unwrap();
            let derived = DerivedQuery::of(&query, &with_dimension).unwrap();
            let columns = [names, derived.inputs.measures.clone()].concat();
            let mut values = vec![v1::Value { kind: Some(Kind::Integer(1)) }; columns.len()];
            values[0].kind = None;
            let answer = v1::Answer { columns, rows: vec![v1::Row { values }], ..v1::Answer::default() };
            assert!(derived.finish(answer).rows[0].values[1].kind.is_some(), "{name} is a copy of the group");
        }
    }
}
