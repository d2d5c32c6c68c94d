//! Top lists of URLs whose events are spread over the nodes.
//!
//! A node can drop a URL only if it has all its events, so each node would have to read each part. Instead, one node reads a part, and sends
//! its largest sums. These bound the sum of every URL, and leave a few that can be among the first. Only those are read with all measures.

use crate::data::time::Granularity;
use crate::query::partial::Partial;
use crate::query::scan::{order_query, ranks_urls_by_bounds, ranks_urls_by_sums};
use crate::query::{Field, Filter, MAX_FILTER_VALUES, MAX_LIMIT, Predicate, Query};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Sums that each node sends: at least, and for each row of the answer.
const MIN_SUMS: usize = 256;
const SUMS_PER_ROW: usize = 8;
/// URLs of a shortlist beyond twice the limit. A live list is read again only when a URL has passed all the spare ones.
const SPARE_URLS: usize = 16;

/// Stage of a top list of URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ListStage {
    /// Each node reads all events of its own URLs.
    #[default]
    Direct,
    /// The same, unless a node finds large parts, and asks for a ranking.
    Offer,
    /// Nodes send their largest sums.
    Ranking,
    /// Nodes send all rows of these URLs; if there are none, those of all URLs.
    Shortlist(BTreeSet<String>),
}

impl ListStage {
    /// Encodes the stage and its URLs.
    pub fn to_wire(&self) -> (v1::ListStage, Vec<String>) {
        match self {
            Self::Direct => (v1::ListStage::Unspecified, Vec::new()),
            Self::Offer => (v1::ListStage::Offer, Vec::new()),
            Self::Ranking => (v1::ListStage::Ranking, Vec::new()),
            Self::Shortlist(urls) => (v1::ListStage::Shortlist, urls.iter().cloned().collect()),
        }
    }

    /// Returns true if one node reads each part.
    pub fn shares_parts(&self) -> bool {
        matches!(self, Self::Ranking | Self::Shortlist(_))
    }
}

/// Reply of a node to a ranking.
#[derive(Clone, Copy, Debug)]
pub struct NodeSums<'a> {
    /// Its largest sums.
    pub rows: &'a Partial,
    /// The most that the node's sum of any URL may lack.
    pub slack: u64,
}

impl Query {
    /// Returns true for one list of a site's URLs in the order of a count or sum. Other measures give a sum of nodes no lower bound.
    pub fn can_have_shortlist(&self) -> bool {
        self.group_by == [Field::Url]
            && self.granularity == Granularity::All
            && self.has_shard_local_groups()
            && ranks_urls_by_sums(self)
            && !ranks_urls_by_bounds(self)
            && self.active_from().is_none()
            && !self.is_part()
            && self.ranked_sums() < MAX_LIMIT
    }

    /// Returns the query that a coordinator asks at a stage.
    #[must_use]
    pub fn at_stage(&self, stage: ListStage) -> Self {
        match stage {
            ListStage::Direct | ListStage::Offer => Self { stage, ..self.clone() },
            ListStage::Ranking => {
                Self { stage, limit: self.ranked_sums(), versus: None, ..order_query(self) }
            }
            ListStage::Shortlist(_) => Self { stage, has_spread_urls: true, ..self.clone() },
        }
    }

    /// Sets the stage on a node. The URLs are spelled as they are stored, so this must follow [`match_urls`](Self::match_urls).
    pub fn enter_stage(&mut self, stage: v1::ListStage, urls: Vec<String>) {
        self.stage = match stage {
            v1::ListStage::Unspecified => ListStage::Direct,
            v1::ListStage::Offer => ListStage::Offer,
            v1::ListStage::Ranking => ListStage::Ranking,
            v1::ListStage::Shortlist => ListStage::Shortlist(BTreeSet::new()),
        };
        if !urls.is_empty() {
            // Readers of files select pages by the first list.
            self.filters.insert(
                0,
                Filter { field: Field::Url, predicate: Predicate::In(urls.into_iter().collect()) },
            );
        }
    }

    /// Returns about the number of rows that the caller wants, which a ranking exceeds.
    pub fn wanted_rows(&self) -> usize {
        if self.stage == ListStage::Ranking { self.limit / SUMS_PER_ROW } else { self.limit }
    }

    /// Returns the stage that follows a ranking: `last` if that still has the first URLs, and [`ListStage::Direct`] if the sums prove nothing.
    pub fn stage_after(&self, ranking: &[NodeSums<'_>], last: &ListStage) -> ListStage {
        let bounds = Bounds::new(ranking, self.ranked_sums());
        // The row beyond the limit shows that the answer is truncated.
        let contenders = bounds.contenders(self.limit + 1);
        let length = contenders.map_or(usize::MAX, |count| count.max(2 * self.limit + SPARE_URLS));
        let first = |count: usize| bounds.urls.iter().take(count).map(|url| url.url);
        // A comparison also has rows for the URLs of its earlier range.
        if bounds.has_all_urls && length >= bounds.urls.len() && self.versus.is_none() {
            return ListStage::Shortlist(BTreeSet::new());
        }
        match (contenders, last) {
            (Some(count), ListStage::Shortlist(urls)) if first(count).all(|url| urls.contains(url)) => {
                last.clone()
            }
            _ if length <= MAX_FILTER_VALUES => {
                ListStage::Shortlist(first(length).map(str::to_owned).collect())
            }
            _ => ListStage::Direct,
        }
    }

    fn ranked_sums(&self) -> usize {
        MIN_SUMS.max(SUMS_PER_ROW * self.limit)
    }
}

/// Bounds on the sums of all nodes together.
struct Bounds<'a> {
    /// URLs that some node has sent, descending by their upper bounds.
    urls: Vec<BoundedUrl<'a>>,
    /// Upper bound of any other URL.
    others: u128,
    has_all_urls: bool,
}

struct BoundedUrl<'a> {
    url: &'a str,
    least: u128,
    most: u128,
}

impl<'a> Bounds<'a> {
    /// A node that has sent `limit` sums may have dropped smaller ones.
    fn new(ranking: &[NodeSums<'a>], limit: usize) -> Self {
        let mut others = 0;
        let mut has_all_urls = true;
        // By URL: its sums, and the cuts of the nodes that have sent them.
        let mut sent: BTreeMap<&str, (u128, u128)> = BTreeMap::new();
        for node in ranking {
            let cut = nth_largest(node.rows.url_numbers().map(|(.., sum)| sum.into()), limit);
            has_all_urls &= cut.is_none() && node.slack == 0;
            others += cut.unwrap_or(0) + u128::from(node.slack);
            for (.., url, sum) in node.rows.url_numbers() {
                let (sums, cuts) = sent.entry(url).or_default();
                *sums += u128::from(sum);
                *cuts += cut.unwrap_or(0);
            }
        }
        let bounded = |(url, (least, cuts))| BoundedUrl { url, least, most: least + others - cuts };
        let mut urls: Vec<BoundedUrl<'a>> = sent.into_iter().map(bounded).collect();
        urls.sort_by_key(|url| Reverse(url.most));
        Self { urls, others, has_all_urls }
    }

    /// Returns the number of `urls` that can be among the first rows; `None` if any other URL can, too.
    fn contenders(&self, rows: usize) -> Option<usize> {
        // The sums of an answer end at this number, and are then equal.
        let floor = nth_largest(self.urls.iter().map(|url| url.least), rows)?.min(u64::MAX.into());
        (self.others < floor).then(|| self.urls.partition_point(|url| url.most >= floor))
    }
}

/// Counts from 1.
fn nth_largest(numbers: impl Iterator<Item = u128>, n: usize) -> Option<u128> {
    let mut numbers: Vec<Reverse<u128>> = numbers.map(Reverse).collect();
    (n <= numbers.len()).then(|| numbers.select_nth_unstable(n - 1).1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::mix;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;

    fn list(limit: u32, versus: &str) -> Query {
        let wire = v1::Query {
            site: "a.example".to_owned(),
            group_by: vec!["url".to_owned()],
            limit,
            versus: versus.to_owned(),
            ..v1::Query::default()
        };
        Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_700_000_000_000)).unwrap()
    }

    /// Each node has a sum for each page.
    fn stage_after(query: &Query, nodes: &[Vec<u64>], slack: u64, last: &ListStage) -> ListStage {
        let ranking = query.at_stage(ListStage::Ranking);
        let mut partials = Vec::new();
        for sums in nodes {
            let mut rows = Partial::new(&ranking);
            for (page, sum) in (0..).zip(sums) {
                rows.add_url(0, "", &format!("/{page}"), sum.saturating_sub(mix(page) % (slack + 1)));
            }
            partials.push(rows.truncated(&ranking));
        }
        query.stage_after(&Vec::from_iter(partials.iter().map(|rows| NodeSums { rows, slack })), last)
    }

    #[test]
    fn a_shortlist_has_the_first_urls_however_the_nodes_divide_their_events() {
        let mut proven = 0;
        for seed in 0..100_u64 {
            let query = list(1 + seed as u32 % 40, "");
            let sum = |node: u64, page: u64| 9_000 / (1 + seed + mix(seed << 32 | node << 16 | page) % 600);
            let nodes = [0, 1, 2].map(|node| Vec::from_iter((0..600).map(|page| sum(node, page))));
            let ListStage::Shortlist(urls) = stage_after(&query, &nodes, seed % 4 * 9, &ListStage::Ranking)
            else {
                continue;
            };
            proven += 1;
            let total = |page: usize| nodes.iter().map(|sums| sums[page]).sum::<u64>();
            let mut all = Vec::from_iter((0..600).map(|page| (Reverse(total(page)), format!("/{page}"))));
            all.sort();
            assert!(all[..=query.limit].iter().all(|(_, url)| urls.contains(url)), "seed {seed}");
        }
        assert!(proven >= 90, "{proven}");
    }

    #[test]
    fn a_url_that_no_node_sends_can_be_the_first() {
        let sum = |node: usize, page: usize| if page == 900 { 2 } else { 3 * u64::from(page % 3 == node) };
        let nodes = [0, 1, 2].map(|node| Vec::from_iter((0..=900).map(|page| sum(node, page))));
        assert_eq!(stage_after(&list(1, ""), &nodes, 0, &ListStage::Ranking), ListStage::Direct);
    }

    #[test]
    fn a_shortlist_stays_until_another_url_reaches_the_first_rows() {
        let query = list(2, "");
        let mut sums = Vec::from_iter((0..500).rev());
        let first = stage_after(&query, &[sums.clone()], 0, &ListStage::Ranking);
        for (sum, stays) in [(496, true), (497, false)] {
            sums[400] = sum;
            assert_eq!(stage_after(&query, &[sums.clone()], 0, &first) == first, stays);
        }
    }

    #[test]
    fn equal_urls_are_all_read_unless_they_may_be_many() {
        let all = ListStage::Shortlist(BTreeSet::new());
        for (pages, versus, expected) in
            [(MIN_SUMS - 1, "", all), (MIN_SUMS, "", ListStage::Direct), (3, "week", ListStage::Direct)]
        {
            assert_eq!(stage_after(&list(5, versus), &[vec![1; pages]], 0, &ListStage::Ranking), expected);
        }
        assert_eq!([1_249, 1_250].map(|limit| list(limit, "").can_have_shortlist()), [true, false]);
    }
}
