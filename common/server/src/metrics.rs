//! Tables of metrics.
//!
//! A metric is one row. Its name, unit, help text, field and line in `docs/metrics.md` all derive from this row.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::{MetricType, TypedMetric, counter, family, gauge};
use prometheus_client::registry::{Metric, Unit};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use prometheus_client::registry::Registry;

/// Upper bounds of the buckets of all histograms, in seconds.
const BUCKETS: [f64; 13] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];

/// Declares a struct with a field for each metric, and its description `TABLE`.
///
/// A table with a `scope` has these labels on all rows, so that several members of a process can share a registry. A name that ends in
/// `_bytes` or `_seconds` has this unit. The titles are headings of `docs/metrics.md`.
///
/// ```
/// use tidemark_server::metrics::{Counter, Family, Registry};
///
/// tidemark_server::metrics! {
///     /// Metrics of a shop.
///     struct Shop { prefix: "shop", from: "node", scope: [node] }
///     "Orders" {
///         /// Cancelled orders.
///         cancelled: Family<Counter> [reason],
///     }
/// }
///
/// let shop = Shop::register(&mut Registry::default()).of(["n1"]);
/// shop.cancelled.with(["too_late"]).inc();
/// ```
#[macro_export]
macro_rules! metrics {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $table:ident { prefix: $prefix:literal, from: $from:literal, scope: [$($scope:ident),*] }
        $($section:literal { $($(#[doc = $help:literal])+ $name:ident: $kind:ty $([$($label:ident),+])?,)+ })+
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        $visibility struct $table {
            $($($(#[doc = $help])+ pub(crate) $name: $kind,)+)+
        }

        impl $table {
            /// Description of the metrics.
            $visibility const TABLE: $crate::metrics::MetricGroup = $crate::metrics::MetricGroup {
                from: $from,
                scope: &[$(stringify!($scope)),*],
                rows: &[$($($crate::metrics::Row {
                    section: $section,
                    name: concat!($prefix, "_", stringify!($name)),
                    help: concat!($($help),+),
                    kind: <$kind as $crate::metrics::Field>::KIND,
                    labels: &[$($(stringify!($label)),+)?],
                },)+)+],
            };

            pub(crate) fn register(registry: &mut $crate::metrics::Registry) -> $crate::metrics::Registered<Self> {
                let mut registrar = $crate::metrics::Registrar::new(registry, Self::TABLE);
                $($(let $name = registrar.next_row::<$kind>();)+)+
                registrar.finish(move |scope| Self { $($($name: $name(scope),)+)+ })
            }
        }
    };
}

/// Description of the metrics of a part of the program.
#[derive(Clone, Copy, Debug)]
pub struct MetricGroup {
    /// Role that exports them: `node`, `coordinator`, `edge`, `members` or `all`.
    pub from: &'static str,
    /// Labels of all rows.
    pub scope: &'static [&'static str],
    /// The metrics.
    pub rows: &'static [Row],
}

/// Description of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// Heading in the manual.
    pub section: &'static str,
    /// Name with the unit, and without `_total`.
    pub name: &'static str,
    /// Explanation.
    pub help: &'static str,
    /// Type in OpenMetrics.
    pub kind: MetricType,
    /// Labels besides the table's scope.
    pub labels: &'static [&'static str],
}

impl Row {
    /// Returns the name without its unit, and the unit.
    pub fn name_and_unit(&self) -> (&'static str, Option<Unit>) {
        if let Some(name) = self.name.strip_suffix("_bytes") {
            return (name, Some(Unit::Bytes));
        }
        match self.name.strip_suffix("_seconds") {
            Some(name) if !name.ends_with("_timestamp") => (name, Some(Unit::Seconds)),
            _ => (self.name, None),
        }
    }

    /// Returns the explanation without its last full stop, which the registry adds.
    pub fn help(&self) -> &'static str {
        self.help.trim().trim_end_matches('.')
    }

    pub(crate) fn register(&self, registry: &mut Registry, metric: impl Metric) {
        match self.name_and_unit() {
            (name, Some(unit)) => registry.register_with_unit(name, self.help(), unit, metric),
            (name, None) => registry.register(name, self.help(), metric),
        }
    }
}

type Labels = Vec<(&'static str, String)>;
type RawFamily<M> = family::Family<Labels, M, fn() -> M>;
/// Function that returns a field for the labels of a scope.
type Resolve<T> = Arc<dyn Fn(&Labels) -> T + Send + Sync>;

fn labels(names: &'static [&'static str], values: &[&str]) -> impl Iterator<Item = (&'static str, String)> {
    assert_eq!(names.len(), values.len(), "each of the labels {names:?} needs a value");
    names.iter().zip(values).map(|(name, value)| (*name, (*value).to_owned()))
}

/// Table whose metrics are in a registry.
#[derive(Clone)]
pub struct Registered<T> {
    scope: &'static [&'static str],
    resolve: Resolve<T>,
}

impl<T> Registered<T> {
    /// Returns the metrics for these values of the scope's labels. Those without further labels exist from now on, at zero.
    pub fn of<const N: usize>(&self, scope: [&str; N]) -> T {
        (self.resolve)(&labels(self.scope, &scope).collect())
    }
}

impl<T> fmt::Debug for Registered<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registered").finish_non_exhaustive()
    }
}

/// Registers the rows of a table in their order. For the macro.
#[doc(hidden)]
#[derive(Debug)]
pub struct Registrar<'a> {
    registry: &'a mut Registry,
    table: MetricGroup,
    next: usize,
}

impl<'a> Registrar<'a> {
    pub fn new(registry: &'a mut Registry, table: MetricGroup) -> Self {
        Self { registry, table, next: 0 }
    }

    pub fn next_row<F: Field>(&mut self) -> Resolve<F> {
        self.next += 1;
        F::register(self.registry, &self.table.rows[self.next - 1], !self.table.scope.is_empty())
    }

    pub fn finish<T>(self, resolve: impl Fn(&Labels) -> T + Send + Sync + 'static) -> Registered<T> {
        Registered { scope: self.table.scope, resolve: Arc::new(resolve) }
    }
}

/// Type of a row.
pub trait Field: Sized {
    /// Type in OpenMetrics.
    const KIND: MetricType;

    /// Adds the metric to a registry.
    fn register(registry: &mut Registry, row: &Row, has_scope: bool) -> Resolve<Self>;
}

/// Handle of one time series.
pub trait Series: Sized + 'static {
    /// Type of the library behind it.
    type Raw: Metric + TypedMetric + Clone;

    /// Returns a series without values.
    fn zero() -> Self::Raw;

    /// Returns a handle.
    fn wrap(raw: Self::Raw) -> Self;
}

impl<S: Series> Field for S {
    const KIND: MetricType = S::Raw::TYPE;

    fn register(registry: &mut Registry, row: &Row, has_scope: bool) -> Resolve<Self> {
        if has_scope {
            let family = <Family<S> as Field>::register(registry, row, has_scope);
            return Arc::new(move |scope| family(scope).with([]));
        }
        let raw = S::zero();
        row.register(registry, raw.clone());
        Arc::new(move |_| S::wrap(raw.clone()))
    }
}

/// Time series of a metric by the values of its labels. Each exists from its first use on.
#[derive(Clone, Debug)]
pub struct Family<S: Series> {
    raw: RawFamily<S::Raw>,
    scope: Labels,
    names: &'static [&'static str],
}

impl<S: Series> Family<S> {
    /// Returns the series with these values of the row's labels. No value may come from outside.
    pub fn with<const N: usize>(&self, values: [&str; N]) -> S {
        let labels = self.scope.iter().cloned().chain(labels(self.names, &values)).collect();
        S::wrap(self.raw.get_or_create_owned(&labels))
    }

    /// Creates the series for these values of the only label, so that an alert sees their first increase.
    pub fn start_at_zero(&self, values: impl IntoIterator<Item = impl AsRef<str>>) {
        for value in values {
            self.with([value.as_ref()]);
        }
    }
}

impl<S: Series> Field for Family<S> {
    const KIND: MetricType = S::Raw::TYPE;

    fn register(registry: &mut Registry, row: &Row, _: bool) -> Resolve<Self> {
        let raw = RawFamily::<S::Raw>::new_with_constructor(S::zero);
        row.register(registry, raw.clone());
        let names = row.labels;
        Arc::new(move |scope| Self { raw: raw.clone(), scope: scope.clone(), names })
    }
}

/// Number that only grows.
#[derive(Clone, Debug)]
pub struct Counter {
    raw: counter::Counter,
    at_start: u64,
}

impl Counter {
    /// Adds one.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds a number.
    pub fn add(&self, count: u64) {
        self.raw.inc_by(count);
    }

    /// Returns the value of the series.
    pub fn get(&self) -> u64 {
        self.raw.get()
    }

    /// Returns the increase since this handle was made. The series outlives a member that restarts within its process.
    pub fn since_start(&self) -> u64 {
        self.get() - self.at_start
    }

    /// Follows a count that is kept elsewhere, and that began with this handle.
    pub fn follow(&self, since_start: u64) {
        self.raw.inner().fetch_max(self.at_start + since_start, Ordering::Relaxed);
    }
}

impl Series for Counter {
    type Raw = counter::Counter;

    fn zero() -> Self::Raw {
        Self::Raw::default()
    }

    fn wrap(raw: Self::Raw) -> Self {
        Self { at_start: raw.get(), raw }
    }
}

/// Number that grows and shrinks.
#[derive(Clone, Debug)]
pub struct Gauge(gauge::Gauge);

impl Gauge {
    /// Sets the value. Numbers beyond 63 bits become the largest one.
    pub fn set(&self, value: impl TryInto<i64>) {
        self.0.set(value.try_into().unwrap_or(i64::MAX));
    }

    /// Returns the value.
    pub fn get(&self) -> i64 {
        self.0.get()
    }

    /// Adds one until the result is dropped.
    pub fn raise(&self) -> Raised {
        self.0.inc();
        Raised(self.0.clone())
    }
}

/// Guard that subtracts one from its gauge when it is dropped.
#[derive(Debug)]
pub struct Raised(gauge::Gauge);

impl Drop for Raised {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Sum of durations.
#[derive(Clone, Debug)]
pub struct TimeCounter(counter::Counter<f64, AtomicU64>);

impl TimeCounter {
    /// Adds a duration.
    pub fn add(&self, time: Duration) {
        self.0.inc_by(time.as_secs_f64());
    }
}

/// Duration that grows and shrinks.
#[derive(Clone, Debug)]
pub struct TimeGauge(gauge::Gauge<f64, AtomicU64>);

impl TimeGauge {
    /// Sets the duration.
    pub fn set(&self, time: Duration) {
        self.0.set(time.as_secs_f64());
    }
}

/// Distribution of durations.
#[derive(Clone, Debug)]
pub struct Histogram(prometheus_client::metrics::histogram::Histogram);

impl Histogram {
    /// Adds a duration.
    pub fn observe(&self, time: Duration) {
        self.0.observe(time.as_secs_f64());
    }
}

macro_rules! series {
    ($($handle:ident($raw:ty) = $zero:expr;)+) => {$(
        impl Series for $handle {
            type Raw = $raw;

            fn zero() -> $raw {
                $zero
            }

            fn wrap(raw: $raw) -> Self {
                Self(raw)
            }
        }
    )+};
}

series! {
    Gauge(gauge::Gauge) = Self::Raw::default();
    TimeCounter(counter::Counter<f64, AtomicU64>) = Self::Raw::default();
    TimeGauge(gauge::Gauge<f64, AtomicU64>) = Self::Raw::default();
    Histogram(prometheus_client::metrics::histogram::Histogram) = Self::Raw::new(BUCKETS);
}

/// Returns the response of `/metrics`, in OpenMetrics text.
pub fn page(registries: &[&Registry]) -> Response {
    let mut text = String::new();
    let encoded = registries.iter().try_for_each(|registry| encode_registry(&mut text, registry));
    match encoded.and_then(|()| encode_eof(&mut text)) {
        Ok(()) => ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text)
            .into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    crate::metrics! {
        struct Scoped { prefix: "test", from: "node", scope: [node] }
        "Section" {
            /// Sent bytes,
            /// on two lines.
            sent_bytes: Counter,
            /// Dropped messages.
            dropped: Family<Counter> [reason],
            /// End of the last run.
            end_timestamp_seconds: Gauge,
        }
    }

    crate::metrics! {
        struct Plain { prefix: "plain", from: "all", scope: [] }
        "Section" {
            /// Open files.
            open: Gauge,
        }
    }

    #[test]
    fn a_row_gives_name_unit_help_and_labels() {
        let mut registry = Registry::default();
        let scoped = Scoped::register(&mut registry).of(["n1"]);
        scoped.sent_bytes.add(7);
        scoped.dropped.start_at_zero(["seal"]);
        scoped.end_timestamp_seconds.set(u64::MAX);
        let plain = Plain::register(&mut registry).of([]);
        let _open = plain.open.raise();
        drop(plain.open.raise());
        let mut text = String::new();
        encode_registry(&mut text, &registry).unwrap();
        for line in [
            "# HELP test_sent_bytes Sent bytes, on two lines.",
            "# UNIT test_sent_bytes bytes",
            r#"test_sent_bytes_total{node="n1"} 7"#,
            r#"test_dropped_total{node="n1",reason="seal"} 0"#,
            r#"test_end_timestamp_seconds{node="n1"} 9223372036854775807"#,
            "plain_open 1",
        ] {
            assert!(text.lines().any(|written| written == line), "{line} is not in {text}");
        }
        assert_eq!(text.matches("# UNIT").count(), 1, "{text}");
    }

    #[test]
    fn a_restarted_member_counts_from_its_start_and_the_series_continues() {
        let registered = Scoped::register(&mut Registry::default());
        registered.of(["n1"]).sent_bytes.add(5);
        let again = registered.of(["n1"]).sent_bytes;
        again.add(2);
        assert_eq!((again.since_start(), again.get()), (2, 7));
        again.follow(4);
        again.follow(3);
        assert_eq!(again.get(), 9);
    }
}
