//! Properties of measures for the comparison with the usual: their scale, their good direction, and the counts behind them.

use super::columns::named_number;
use super::rule::lumps::{Amounts, PERCENTILES};
use super::rule::{Observed, Scale, VALUE_VARIANCE};
use crate::data::schema::{Aggregate, Measure, REVENUE, Schema};
use crate::query::derived::Formula;
use crate::query::stories::goal::{GoalMeasure, has_goal};
use crate::query::{MAX_PARTS, split_ratio, split_statistic};
use tidemark_proto::v1;

/// Derived measures and values of which less is better.
const LESS_IS_BETTER: [&str; 9] =
    ["bounces", "bounce_rate", "exit_rate", "load_ms", "lcp_ms", "inp_ms", "fcp_ms", "ttfb_ms", "cls"];
/// Values that are always 1, so that their sum is a count.
const FLAGS: [&str; 3] = ["visit_start", "visit_view", "depth_start"];
/// Values that come with most views. Stored totals have the number of views, but not that of the values.
const VALUES_OF_VIEWS: [&str; 4] = ["engaged_ms", "visit_ms", "bytes", "depth_gain"];
const MEAN: Scale = Scale::Mean { variance: VALUE_VARIANCE };

/// Returns the measure of a site's traffic.
pub(super) fn traffic_measure(schema: &Schema) -> &str {
    let mut candidates = schema.measure("views").into_iter().chain(schema.measures());
    candidates
        .find(|measure| measure.aggregate == Aggregate::Count)
        .map_or("count(view)", |measure| measure.name.as_str())
}

/// Source of the [lumps](super::rule::lumps) of a measure.
#[derive(Clone, Debug)]
enum Lumps {
    Unknown,
    /// The measure of visitors.
    Visits(String),
    /// The measures for the fields of [`Amounts`], in their order.
    Amounts(Vec<String>),
}

impl Lumps {
    fn visits(schema: &Schema) -> Self {
        let has_visitors =
            schema.measure("visitors").is_some_and(|measure| measure.aggregate == Aggregate::Unique);
        Self::Visits(if has_visitors { "visitors" } else { "unique(visitor)" }.to_owned())
    }

    fn amounts(distribution: &str) -> Self {
        let statistics = ["count", "mean", "max"]
            .map(str::to_owned)
            .into_iter()
            .chain(PERCENTILES.map(|percent| format!("p{percent}")));
        Self::Amounts(statistics.map(|statistic| format!("{distribution}.{statistic}")).collect())
    }

    fn measures(&self) -> &[String] {
        match self {
            Self::Unknown => &[],
            Self::Visits(visitors) => std::slice::from_ref(visitors),
            Self::Amounts(statistics) => statistics,
        }
    }
}

/// Properties of a measure that can be compared.
#[derive(Clone, Debug)]
struct Nature {
    scale: Scale,
    /// Measure for [`Observed::events`].
    evidence: String,
    lumps: Lumps,
    adds_up: bool,
    is_less_better: bool,
}

impl Nature {
    fn new(scale: Scale, evidence: &str) -> Self {
        Self {
            scale,
            evidence: evidence.to_owned(),
            lumps: Lumps::Unknown,
            adds_up: scale.is_total(),
            is_less_better: false,
        }
    }

    fn find(name: &str, schema: &Schema) -> Option<Self> {
        if let Some(measure) = GoalMeasure::parse(name, schema) {
            return Some(match measure {
                GoalMeasure::Conversions => Self::new(Scale::Count, name),
                GoalMeasure::Converting | GoalMeasure::Reached => Self::for_visitors(name),
                GoalMeasure::Rate => Self::new(Scale::Fraction, "goal.reached_visitors"),
                GoalMeasure::Revenue => Self {
                    lumps: Lumps::amounts(&format!("distribution({REVENUE}, *)")),
                    ..Self::new(Scale::Amount, "goal.conversions")
                },
            });
        }
        let formula = Formula::parse(name, schema);
        // The sides of a ratio may be measures of a goal, too.
        let ratio = split_ratio(name)
            .filter(|(_, per)| split_ratio(per).is_none())
            .map(|(sum, per)| (sum, Some(per)));
        let Some(sides) = formula.as_ref().map(Formula::sides).or(ratio) else {
            return Self::for_aggregate(name, schema);
        };
        let nature = match sides {
            (_, None) => Self::new(Scale::Count, name),
            (_, Some(per)) if matches!(name, "bounce_rate" | "exit_rate") => Self::new(Scale::Fraction, per),
            (_, Some(per)) if matches!(name, "visit_duration_ms" | "read_depth") => Self::new(MEAN, per),
            (sum, Some(per)) => {
                let sum = Self::find(sum, schema)?;
                let has_counts = sum.scale == Scale::Count && Self::find(per, schema)?.scale == Scale::Count;
                match sum.lumps {
                    Lumps::Visits(_) if has_counts => {
                        Self { lumps: sum.lumps, ..Self::new(Scale::Rate, per) }
                    }
                    _ if has_counts => Self::new(Scale::Rate, per),
                    Lumps::Amounts(_) => Self { lumps: sum.lumps, ..Self::new(MEAN, &sum.evidence) },
                    Lumps::Unknown | Lumps::Visits(_) => Self::new(MEAN, &sum.evidence),
                }
            }
        };
        Some(Self { is_less_better: LESS_IS_BETTER.contains(&name), ..nature })
    }

    fn for_visitors(name: &str) -> Self {
        Self { adds_up: false, ..Self::new(Scale::Count, name) }
    }

    fn for_aggregate(name: &str, schema: &Schema) -> Option<Self> {
        let (column, statistic) = split_statistic(name);
        let measure = schema.measure(column).cloned().or_else(|| Measure::from_definition(column))?;
        Some(match (&measure.aggregate, statistic) {
            (Aggregate::Active | Aggregate::Moments(_), _) | (_, Some("max")) => return None,
            (Aggregate::Count, _) if matches!(measure.event_kind.as_deref(), None | Some("view")) => {
                Self { lumps: Lumps::visits(schema), ..Self::new(Scale::Count, name) }
            }
            (Aggregate::Count, _) | (_, Some("count")) => Self::new(Scale::Count, name),
            (Aggregate::Unique, _) => Self::for_visitors(name),
            (Aggregate::Sum(value), _) if value == "visit_view" => {
                Self { lumps: Lumps::visits(schema), ..Self::new(Scale::Count, name) }
            }
            (Aggregate::Sum(value), _) if FLAGS.contains(&value.as_str()) => Self::new(Scale::Count, name),
            (Aggregate::Sum(value), _) if VALUES_OF_VIEWS.contains(&value.as_str()) => {
                Self { lumps: Lumps::visits(schema), ..Self::new(Scale::Amount, traffic_measure(schema)) }
            }
            (Aggregate::Sum(value), _) => {
                let kinds = measure.event_kind.as_deref().unwrap_or("*");
                let distribution = format!("distribution({value}, {kinds})");
                Self {
                    lumps: Lumps::amounts(&distribution),
                    ..Self::new(Scale::Amount, &format!("{distribution}.count"))
                }
            }
            (Aggregate::Distribution(value), _) => {
                // An outer percentile rests on the few values beyond it.
                let percent: f64 =
                    statistic.and_then(|text| text.strip_prefix('p')?.parse().ok()).unwrap_or(50.0);
                let variance = VALUE_VARIANCE.max(15.0 / percent.min(100.0 - percent));
                let nature = Self::new(Scale::Mean { variance }, &format!("{column}.count"));
                let lumps = if statistic == Some("mean") { Lumps::amounts(column) } else { Lumps::Unknown };
                Self { lumps, is_less_better: LESS_IS_BETTER.contains(&value.as_str()), ..nature }
            }
        })
    }
}

/// Measure of the user's query.
#[derive(Clone, Debug)]
pub(super) struct JudgedMeasure {
    pub(super) name: String,
    nature: Option<Nature>,
    is_conversion_rate: bool,
    /// Cheapest measure that is not 0 if this one is not.
    pub(super) sign_of_life: String,
}

impl JudgedMeasure {
    fn new(name: String, query: &v1::Query, schema: &Schema) -> Self {
        // A group without conversions has no row. Its rate is 0, but its visitors are unknown.
        let in_list = GoalMeasure::parse(&name, schema).filter(|_| !query.group_by.is_empty());
        let nature = Nature::find(&name, schema).filter(|_| in_list != Some(GoalMeasure::Reached));
        let sign_of_life = match GoalMeasure::parse(&name, schema) {
            Some(GoalMeasure::Converting | GoalMeasure::Rate) => GoalMeasure::Conversions.name_in(schema),
            _ => name.clone(),
        };
        Self { name, nature, sign_of_life, is_conversion_rate: in_list == Some(GoalMeasure::Rate) }
    }

    /// Returns `None` if the measure cannot be compared.
    pub(super) fn scale(&self) -> Option<Scale> {
        self.nature.as_ref().map(|nature| nature.scale)
    }

    pub(super) fn is_total(&self) -> bool {
        self.scale().is_some_and(Scale::is_total)
    }

    pub(super) fn is_less_better(&self) -> bool {
        self.nature.as_ref().is_some_and(|nature| nature.is_less_better)
    }

    /// Returns the number of a row without events.
    pub(super) fn absent(&self) -> Option<Observed> {
        (self.is_total() || self.is_conversion_rate).then(Observed::default)
    }

    pub(super) fn read(&self, columns: &[String], row: &v1::Row) -> Option<Observed> {
        let Nature { evidence, lumps, .. } = self.nature.as_ref()?;
        let mut observed =
            Observed::new(named_number(columns, row, &self.name)?, named_number(columns, row, evidence)?);
        match lumps {
            Lumps::Unknown => {}
            Lumps::Visits(visitors) => {
                observed.readers = named_number(columns, row, visitors).unwrap_or_default()
            }
            Lumps::Amounts(statistics) => {
                let numbers: Vec<f64> =
                    statistics.iter().map_while(|name| named_number(columns, row, name)).collect();
                observed.dispersion = self.dispersion(observed, &numbers);
            }
        }
        Some(observed)
    }

    fn dispersion(&self, observed: Observed, statistics: &[f64]) -> Option<f64> {
        let (&[count, mean, max], percentiles) = statistics.split_first_chunk()?;
        let amounts = Amounts { count, mean, max, percentiles: percentiles.try_into().ok()? };
        let gross = count * mean;
        let net = if self.is_total() { observed.value } else { gross };
        // Refunds lower a sum, and add to its variance. A sum near 0 must not make the lump endless.
        let refunded = (gross - net).max(0.0);
        let lump = (amounts.squares() + refunded * refunded.min(max)) / net.max(gross / 4.0);
        (gross > 0.0).then(|| lump * observed.events.max(1.0) / net.abs().max(1.0))
    }
}

/// Measures of the user's query, in its order. There is at least one.
#[derive(Clone, Debug)]
pub(super) struct JudgedMeasures(pub(super) Vec<JudgedMeasure>);

impl JudgedMeasures {
    pub(super) fn new(query: &v1::Query, schema: &Schema) -> Self {
        // The check of the query refuses a longer list.
        let mut names: Vec<String> = query.measures.iter().take(2 * MAX_PARTS).cloned().collect();
        if names.is_empty() {
            names.push(if has_goal(query, schema) {
                GoalMeasure::Conversions.name_in(schema)
            } else {
                schema.measures()[0].name.clone()
            });
        }
        Self(names.into_iter().map(|name| JudgedMeasure::new(name, query, schema)).collect())
    }

    pub(super) fn add_up(&self) -> bool {
        self.0.iter().all(|measure| measure.nature.as_ref().is_some_and(|nature| nature.adds_up))
    }

    pub(super) fn begin_with_count(&self) -> bool {
        self.0[0].scale() == Some(Scale::Count)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.iter().map(|measure| measure.name.clone()).collect()
    }

    /// Returns the measures that tell how much the numbers vary. A comparison can do without them.
    pub(super) fn lump_measures(&self) -> Vec<String> {
        let natures = self.0.iter().filter_map(|measure| measure.nature.as_ref());
        natures.flat_map(|nature| nature.lumps.measures()).cloned().collect()
    }

    /// Appends the measures that a comparison reads, unless the list has them.
    pub(super) fn with_inputs(&self, mut names: Vec<String>) -> Vec<String> {
        for measure in &self.0 {
            let Some(nature) = &measure.nature else { continue };
            for input in [&measure.name, &nature.evidence] {
                if !names.contains(input) {
                    names.push(input.clone());
                }
            }
        }
        names
    }
}
