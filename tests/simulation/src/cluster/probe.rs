//! Queries a cluster while faults are active.

use super::members::ClusterSettings;
use super::tracker::{Counts, SharedTracker, format_time};
use super::{query, shop};
use crate::context::HostContext;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(350);

/// Sends queries until the process ends.
pub(crate) async fn probe(context: HostContext, settings: Arc<ClusterSettings>, tracker: SharedTracker) {
    tokio::join!(
        probe_views(context.clone(), &settings, &tracker),
        probe_sales(&context, &settings, &tracker)
    );
}

async fn probe_sales(context: &HostContext, settings: &ClusterSettings, tracker: &SharedTracker) {
    for coordinator in
        settings.coordinators.iter().cycle().take_while(|_| tracker.lock().finished < settings.producers)
    {
        tokio::time::sleep(3 * EVERY).await;
        let mut floor = tracker.lock().acknowledged_sales.clone();
        tokio::time::sleep(settings.lag()).await;
        let sent_at = settings.elapsed(context);
        let Ok(sales) = shop::sales(context, coordinator, settings.range()).await else { continue };
        if tracker.lock().may_be_stale(sent_at) {
            floor.clear();
        }
        if let Some(what) = shop::find_wrong(&sales, &floor) {
            tracker.lock().add_violation(format!("{}: {what}", format_time(sent_at)));
        }
    }
}

async fn probe_views(context: HostContext, settings: &ClusterSettings, tracker: &SharedTracker) {
    // Acknowledged events at the times of earlier queries.
    let mut acknowledged: Vec<(Duration, Counts)> = Vec::new();
    for turn in 0_usize.. {
        tokio::time::sleep(EVERY).await;
        if tracker.lock().finished >= settings.producers {
            // The final checks send the remaining queries.
            return std::future::pending().await;
        }
        let coordinator = &settings.coordinators[turn % settings.coordinators.len()];
        let sent_at = settings.elapsed(&context);
        acknowledged.push((sent_at, tracker.lock().acknowledged.clone()));
        let floor = acknowledged.iter().rfind(|(at, _)| *at + settings.lag() <= sent_at);
        let floor = floor.filter(|_| !tracker.lock().may_be_stale(sent_at)).map(|(_, counts)| counts);
        let range = settings.range();
        match query::views(&context, coordinator, range.0, range.1).await {
            Ok(views) => {
                let held = floor.filter(|_| {
                    views.facts.complete && !tracker.lock().may_be_stale(settings.elapsed(&context))
                });
                let total: u64 = views.views.values().sum();
                let missing = views.facts.missing.iter();
                let missing: String =
                    missing.map(|entry| format!("{} {} ", entry.node, entry.reason)).collect();
                context.note(format_args!(
                    "gets {total} views, complete: {}, checked: {}, missing: {missing}",
                    views.facts.complete,
                    held.is_some(),
                ));
                let mut tracker = tracker.lock();
                if !views.facts.complete {
                    tracker.check_partial(sent_at, settings.elapsed(&context), &missing);
                }
                tracker.check(&views.views, held, &format_time(settings.elapsed(&context)));
                for (cell, visitors) in &views.visitors {
                    let views = views.views[cell];
                    if views != *visitors {
                        tracker.add_violation(format!("{cell:?} has {views} views of {visitors} visitors"));
                    }
                }
            }
            Err(status) => context.note(format_args!("gets no answer: {status:?}")),
        }
    }
}
