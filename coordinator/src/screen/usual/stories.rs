//! Loads the views of stories, and the sample that they are compared with.
//!
//! All readers share a sample for an hour. A live answer reads only the last hour of its own stories again.

use super::{ask_all, ask_basis};
use crate::query::AnswerError;
use crate::screen::sites::in_turns;
use crate::screen::{Asker, Loaded, add_gaps, facts, is_lasting};
use futures::future::{try_join_all, try_join3};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::usual::ages::{self, Ages, MAX_STORIES, Standings, ViewsQuery};
use tidemark_model::usual::sample::{Sample, Story, outages};
use tidemark_model::usual::{Completeness, Reason};
use tidemark_proto::v1;

/// Result of several queries, with the facts of the incomplete ones.
#[derive(Default)]
struct WithGaps<T> {
    value: T,
    gaps: Vec<v1::Facts>,
}

/// Each site needs a sample of its own stories.
const MAX_JUDGED_SITES: usize = 20;

/// Judges the stories among the pages of an answer, each within its own site.
pub(super) async fn judge(
    asker: &Asker,
    ages: &Ages<'_>,
    mut own: v1::Answer,
) -> Result<v1::Answer, AnswerError> {
    let mut by_site = HashMap::new();
    if ages.obstacle.is_some() {
        return Ok(ages.finish(own, &by_site));
    }
    let mut sites = ages.pages_by_site(&own);
    for (site, urls) in sites.split_off(sites.len().min(MAX_JUDGED_SITES)) {
        let standings = urls.into_iter().map(|url| (url, vec![Reason::TooManyRows.into()]));
        by_site.insert(site.site().to_owned(), standings.collect());
    }
    let is_complete = Completeness::from(&own) == Completeness::Complete;
    let judged =
        in_turns(sites.iter().map(|(site, urls)| judge_site(asker, site, urls, is_complete))).await?;
    for ((site, _), WithGaps { value, gaps }) in sites.iter().zip(judged) {
        by_site.insert(site.site().to_owned(), value);
        for gap in &gaps {
            add_gaps(&mut own, gap);
        }
    }
    Ok(ages.finish(own, &by_site))
}

async fn judge_site(
    asker: &Asker,
    ages: &Ages<'_>,
    urls: &[String],
    has_all_views: bool,
) -> Result<WithGaps<Standings>, AnswerError> {
    let mut standings = Standings::with_capacity(urls.len());
    let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
    let pages = facts::for_list(asker, ages.site(), &urls, &Story::FACTS).await?;
    let is_complete = has_all_views && pages.gaps.iter().all(|facts| facts.complete);
    let zone = asker.calendar(ages.site()).timezone;
    let mut selected = Vec::new();
    for url in urls {
        let story = Story::from_facts(url, pages.get(url), &zone);
        let reason = match story.as_ref().map_or(Ok(false), |story| ages.selects(story.stated.end)) {
            _ if !is_complete => Reason::Incomplete,
            Ok(false) => continue,
            Ok(true) if selected.len() == MAX_STORIES => Reason::TooManyRows,
            Ok(true) => {
                selected.extend(story);
                continue;
            }
            Err(reason) => reason,
        };
        standings.insert(url.to_owned(), vec![reason.into()]);
    }
    let WithGaps { value: mut stories, mut gaps } = place(asker, ages, selected).await?;
    stories.retain(|story| {
        let obstacle = if gaps.is_empty() { ages.story_obstacle(story) } else { Some(Reason::Incomplete) };
        standings.extend(obstacle.map(|reason| (story.url.clone(), vec![reason.into()])));
        obstacle.is_none()
    });
    let judging: Vec<_> =
        by_day(stories).into_iter().map(|(day, stories)| judge_day(asker, ages, day, stories)).collect();
    for judged in try_join_all(judging).await? {
        standings.extend(judged.value);
        gaps.extend(judged.gaps);
    }
    Ok(WithGaps { value: standings, gaps: [pages.gaps, gaps].concat() })
}

fn by_day(stories: Vec<Story>) -> BTreeMap<EventTime, Vec<Story>> {
    let mut days: BTreeMap<EventTime, Vec<Story>> = BTreeMap::new();
    for story in stories {
        days.entry(story.day()).or_default().push(story);
    }
    days
}

/// See [`Ages::place`].
async fn place(
    asker: &Asker,
    ages: &Ages<'_>,
    stories: Vec<Story>,
) -> Result<WithGaps<Vec<Story>>, AnswerError> {
    let days = by_day(stories);
    let queries: Vec<_> = days.values().map(|stories| ages.first_view_queries(stories)).collect();
    let asking: Vec<_> = queries.iter().map(|queries| ask_all(asker, queries)).collect();
    let answers = try_join_all(asking).await?;
    let mut placed: WithGaps<Vec<Story>> = WithGaps::default();
    for (mut stories, answers) in days.into_values().zip(answers) {
        ages.place(&mut stories, &answers);
        placed.value.extend(stories);
        placed.gaps.extend(incomplete_facts(&answers).into_iter().filter(|facts| !is_lasting(facts)));
    }
    Ok(placed)
}

async fn judge_day(
    asker: &Asker,
    ages: &Ages<'_>,
    day: EventTime,
    stories: Vec<Story>,
) -> Result<WithGaps<Standings>, AnswerError> {
    let queries = ages.story_queries(day, &stories);
    // The last hour has a short time limit, so it must not queue behind a week of stories.
    let stories = load_views(asker, ages, stories, queries).await?;
    let sample = shared_sample(asker, ages, day).await?;
    let mut judged = WithGaps { value: Standings::new(), gaps: [stories.gaps, sample.gaps.clone()].concat() };
    for story in stories.value {
        let standings = if judged.gaps.is_empty() {
            ages.standings(&story, &sample.value)
        } else {
            vec![Reason::Incomplete.into()]
        };
        judged.value.insert(story.url, standings);
    }
    Ok(judged)
}

async fn shared_sample(
    asker: &Asker,
    ages: &Ages<'_>,
    day: EventTime,
) -> Result<Arc<WithGaps<Sample>>, AnswerError> {
    let days = ages.sample_days(day);
    let (range, name) = ages.sample_identity(&days);
    asker.shared(name, ages.site(), range.start, range.end, load_sample(asker, ages, &days, range.end)).await
}

async fn load_sample(
    asker: &Asker,
    ages: &Ages<'_>,
    days: &[EventTime],
    end: EventTime,
) -> Result<Loaded<WithGaps<Sample>>, AnswerError> {
    let traffic_queries: Vec<v1::Query> = days.iter().map(|&day| ages.traffic_query(day)).collect();
    let unfiltered = Vec::from_iter(
        traffic_queries.iter().map(|query| v1::Query { filters: Vec::new(), ..query.clone() }),
    );
    let listing: Vec<_> = days.iter().skip(1).map(|&day| list_candidates(asker, ages, day)).collect();
    let (traffic, all_traffic, candidates) =
        try_join3(ask_all(asker, &traffic_queries), ask_all(asker, &unfiltered), try_join_all(listing))
            .await?;
    // A lookup reads the same recent days for any stories, so the whole week has one.
    let mut urls: Vec<&str> = Vec::new();
    for listed in &candidates {
        urls.extend(listed.value.iter().map(String::as_str));
    }
    urls.sort_unstable();
    urls.dedup();
    let pages = facts::lookup(asker, ages.site(), &urls, &Story::FACTS).await?;

    let mut gaps = [incomplete_facts(&traffic), incomplete_facts(&all_traffic), pages.gaps.clone()].concat();
    gaps.extend(candidates.iter().flat_map(|listed| listed.gaps.clone()));
    let zone = asker.calendar(ages.site()).timezone;
    let stated = urls.iter().filter_map(|url| Story::from_facts(url, pages.get(url), &zone));
    let stated = stated.filter(|story| days.contains(&story.day())).collect();
    let mut placed = place(asker, ages, stated).await?;
    placed.value.retain(|story| days[1..].contains(&story.day()) && ages.has_known_start(story));
    gaps.extend(placed.gaps);
    let mut loading = Vec::new();
    for (day, stories) in by_day(placed.value) {
        let queries = ages.peer_queries(day, &stories);
        loading.push(load_views(asker, ages, stories, queries));
    }
    let [buckets, all_buckets] =
        [traffic, all_traffic].map(|days| days.iter().flat_map(ages::traffic).collect());
    let mut stories = Vec::new();
    for peers in try_join_all(loading).await? {
        if peers.gaps.is_empty() {
            stories.extend(peers.value);
        }
        gaps.extend(peers.gaps);
    }
    // The sample does without the days that are no longer stored.
    gaps.retain(|facts| !is_lasting(facts));
    let sample = Sample::new(stories, &buckets, outages(&all_buckets), end);
    Ok(Loaded { bytes: sample.bytes(), is_lasting: gaps.is_empty(), value: WithGaps { value: sample, gaps } })
}

/// Returns the URLs of one day of a sample.
async fn list_candidates(
    asker: &Asker,
    ages: &Ages<'_>,
    day: EventTime,
) -> Result<WithGaps<Vec<String>>, AnswerError> {
    for query in ages.candidate_queries(day) {
        let answer = ask_basis(asker, &query, &[]).await?;
        if let Some(urls) = ages::candidates(&answer) {
            let value = urls.into_iter().map(str::to_owned).collect();
            return Ok(WithGaps { value, gaps: incomplete_facts(std::slice::from_ref(&answer)) });
        }
    }
    Ok(WithGaps::default())
}

async fn load_views(
    asker: &Asker,
    ages: &Ages<'_>,
    mut stories: Vec<Story>,
    queries: Vec<ViewsQuery>,
) -> Result<WithGaps<Vec<Story>>, AnswerError> {
    let asking: Vec<_> = queries.iter().map(|query| ask_basis(asker, &query.wire, &[])).collect();
    let answers = try_join_all(asking).await?;
    for (query, answer) in queries.iter().zip(&answers) {
        ages.add_views(&mut stories, query, answer);
    }
    Ok(WithGaps { value: stories, gaps: incomplete_facts(&answers) })
}

fn incomplete_facts(answers: &[v1::Answer]) -> Vec<v1::Facts> {
    answers
        .iter()
        .filter_map(|answer| answer.facts.as_ref())
        .filter(|facts| !facts.complete)
        .cloned()
        .collect()
}
