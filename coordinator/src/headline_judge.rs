//! Judges the running [headline tests](tidemark_model::headlines), and stores their chances and their ends.
//!
//! One coordinator has this duty. If two do it, both conclude the same from the same events.

use crate::cluster::duty::is_on_duty;
use crate::cluster::settings;
use crate::screen::ScreenService;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::headlines::{self, is_running};
use tidemark_model::owner::Settings;
use tidemark_model::owner::headline_tests::{self, StoredTest};
use tidemark_model::query::kind_filter_name;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::time::sleep;

pub(crate) const DUTY: &str = "headline-tests";
/// Each round with news is a new version of the settings, which all members read.
const JUDGE_EVERY: Duration = Duration::from_secs(20);

/// Runs forever. `member` stands for this coordinator when members share duties.
pub(crate) async fn run(screens: Arc<ScreenService>, member: Option<NodeId>) {
    let peers = screens.queries.peers();
    let mut changes = peers.settings.changes();
    while changes
        .wait_for(|known| known.as_ref().is_some_and(|known| running(&known.settings).next().is_some()))
        .await
        .is_ok()
    {
        sleep(JUDGE_EVERY).await;
        let has_duty = match &member {
            Some(member) => is_on_duty(peers, member, DUTY).await,
            None => true,
        };
        if let Some(known) = peers.settings.known().filter(|_| has_duty) {
            judge_all(&screens, &known.settings).await;
        }
    }
}

fn running(settings: &Settings) -> impl Iterator<Item = StoredTest<'_>> {
    headline_tests::all(&settings.version)
        .filter(|stored| is_running(stored.test) && !settings.is_removed(stored.site))
}

async fn judge_all(screens: &Arc<ScreenService>, settings: &Settings) {
    let mut news = Vec::new();
    for stored in Vec::from_iter(running(settings)) {
        if let Some(judged) = judge(screens, stored).await {
            news.push((stored, judged));
        }
    }
    if news.is_empty() {
        return;
    }
    let update = |version: &mut _| {
        for (stored, judged) in &news {
            headline_tests::update(version, stored.site, stored.id, judged);
        }
        Ok(())
    };
    if let Err(error) = settings::change(screens.queries.peers(), screens.queries.unique_name(), update).await
    {
        tracing::warn!(error = error.message, "cannot store the chances of headline tests");
    }
}

/// Returns `None` if there is no news. A partial answer may lack the showings and have the reads, so it concludes nothing.
async fn judge(screens: &Arc<ScreenService>, stored: StoredTest<'_>) -> Option<v1::HeadlineTest> {
    let StoredTest { site, started, test, .. } = stored;
    let now = screens.queries.now();
    let query = headlines::steps_query(site, test, started, kind_filter_name(screens.queries.schema()));
    let answer = screens.answer(&query, &Caller::Member, None).await.ok().map(|answer| answer.value);
    match answer.filter(|answer| answer.facts.as_ref().is_some_and(|facts| facts.complete)) {
        Some(answer) => headlines::judge(test, started, &headlines::steps(test, &answer, now), now),
        None if now.since(started) >= 2 * headlines::LONGEST_TEST => {
            let mut stopped = test.clone();
            headlines::stop(&mut stopped, now);
            Some(stopped)
        }
        None => None,
    }
}
