//! Rules for the settings that a node starts without.
//!
//! Invariant: an absent setting deletes nothing that the store has kept so far.

use super::{RulesError, StoreRules, losses_without_record};
use crate::catalog::History;
use crate::format::cold::OldEvents;
use crate::retention::{GivenRetention, Retention};
use crate::store::{Store, StoreError};
use std::time::Duration;
use tidemark_model::data::calendar::ALL_SITES;

impl StoreRules {
    /// Returns these rules with the `given` periods. Other periods, and sites without a form, keep what `kept` and the defaults keep.
    #[must_use]
    pub fn completed(mut self, given: GivenRetention, kept: &Self) -> Self {
        let mut kept = kept.clone();
        for form in kept.old_events.values_mut().filter(|form| form.keeps_less_than(OldEvents::default())) {
            *form = OldEvents::default();
        }
        self.retention = given.or(Self::default().agreed_with(&kept).retention);
        if !self.old_events.contains_key(ALL_SITES) {
            kept.old_events.append(&mut self.old_events);
            self.old_events = kept.old_events;
        }
        self
    }
}

/// Returns the rules that the store has recorded, or else those that its days suggest.
///
/// # Errors
/// See [`StoreError`].
pub async fn kept_so_far(store: &Store, history: &History) -> Result<StoreRules, StoreError> {
    match StoreRules::read_current(store).await {
        Ok(Some(recorded)) => Ok(recorded),
        Ok(None) | Err(RulesError::Record(_)) => {
            Ok(StoreRules { retention: apparent_retention(history), ..StoreRules::default() })
        }
        Err(RulesError::Store(error)) => Err(error),
    }
}

/// If data had outlived a default on the store's last day, an operator has chosen a longer period. Its length is unknown, so it has no end.
fn apparent_retention(history: &History) -> Retention {
    let defaults = StoreRules::default();
    let Some(last) = history.all_days().map(|day| day.start()).max() else { return defaults.retention };
    let losses = losses_without_record(defaults.clone(), &defaults, history, last.time());
    let period = |setting: &str, default| {
        if losses.iter().any(|loss| loss.setting == setting) { Duration::MAX } else { default }
    };
    Retention {
        five_minutes: period("--keep-five-minutes", defaults.retention.five_minutes),
        raw: period("--keep-raw", defaults.retention.raw),
        days: period("--keep-days", defaults.retention.days),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    fn with_forms(forms: &[(&str, OldEvents)]) -> StoreRules {
        let old_events = forms.iter().map(|&(site, form)| (site.to_owned(), form)).collect();
        StoreRules { old_events, ..StoreRules::default() }
    }

    #[test]
    fn only_a_given_period_is_shorter_than_the_recorded_one() {
        let retention = Retention { five_minutes: 90 * DAY, raw: 7 * DAY, days: 1826 * DAY };
        let kept = StoreRules { retention, ..StoreRules::default() };
        let given = GivenRetention { five_minutes: Some(9 * DAY), ..GivenRetention::default() };
        let completed = StoreRules::default().completed(given, &kept).retention;
        assert_eq!(completed, Retention { five_minutes: 9 * DAY, raw: 30 * DAY, days: 1826 * DAY });
    }

    #[test]
    fn only_a_given_form_keeps_less_than_the_recorded_one() {
        use OldEvents::{Anonymous, Auto, Returning, Totals};
        let kept = with_forms(&[("*", Returning), ("a", Totals), ("b", Returning)]);
        let forms = |given: &[(&str, OldEvents)]| {
            let rules = with_forms(given).completed(GivenRetention::default(), &kept);
            ["a", "b", "c"].map(|site| OldEvents::for_site(&rules.old_events, site))
        };
        assert_eq!(forms(&[]), [Auto, Returning, Returning]);
        assert_eq!(forms(&[("b", Anonymous)]), [Auto, Anonymous, Returning]);
        assert_eq!(forms(&[("*", Anonymous)]), [Anonymous; 3]);
    }
}
