//! Differences between an export and Tidemark's numbers, with their causes.
//!
//! Invariants:
//! * `views.ours - views.theirs` is the sum of `views` of all causes, and of `unexplained`.
//! * A cause explains at most the difference that exists: bots on the same page and day, other events in the whole range.

use crate::export::{Date, Export};
use crate::numbers::{Days, Numbers};
use crate::page::{PageKey, Spelling};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// URL under which the views of an export without a page are listed.
const WITHOUT_PAGE: &str = "(other)";

/// Cause of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CauseKind {
    /// Days begin at another time.
    TimeZone,
    /// Several addresses are one page.
    Spelling,
    /// Requests of bots are not views.
    Bots,
    /// Repeated events count once.
    Duplicates,
    /// Rejected events do not count.
    Rejected,
    /// Browsers that ask not to be tracked do not count.
    DoNotTrack,
}

/// Part of a difference that has a known cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cause {
    /// Kind of the cause.
    pub kind: CauseKind,
    /// Views that Tidemark has more (or, if negative, less) because of it.
    pub views: i64,
    /// Events of this kind in the range, whether they explain a difference or not. `None` if unknown. For a time zone and for
    /// spelling: views that count on another day or page.
    pub counted: Option<u64>,
}

/// Counts of both products.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tidemark's count.
    pub ours: u64,
    /// Count of the other product.
    pub theirs: u64,
}

impl Counts {
    /// Returns the difference, positive if Tidemark has more.
    pub fn difference(self) -> i64 {
        signed(self.ours) - signed(self.theirs)
    }

    fn add(&mut self, other: Self) {
        self.ours += other.ours;
        self.theirs += other.theirs;
    }
}

/// Numbers of a page on a day, of a page, or of a day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageDay {
    /// Day in the time zone of the export. `None` for all days.
    pub day: Option<Date>,
    /// URL in Tidemark. Empty for all pages.
    pub url: String,
    /// Views.
    pub views: Counts,
    /// Visitors. Those of several days or pages are added up.
    pub visitors: Counts,
    /// Difference in views that bots explain.
    pub bots: u64,
}

impl PageDay {
    /// Returns the difference in views that bots do not explain.
    pub fn unexplained(&self) -> i64 {
        self.views.difference() + signed(self.bots)
    }

    fn add(&mut self, other: &Self) {
        self.views.add(other.views);
        self.visitors.add(other.visitors);
        self.bots += other.bots;
    }
}

/// Comparison of an export with Tidemark's numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Views of all pages, in the days of each product's own time zone.
    pub views: Counts,
    /// Visitors per page and day, added up. `None` if the export has none.
    pub visitors: Option<Counts>,
    /// Causes of the difference in views.
    pub causes: Vec<Cause>,
    /// Difference in views without a known cause.
    pub unexplained: i64,
    /// All rows, by day and URL.
    pub rows: Vec<PageDay>,
    /// Days of the export that are not compared, because Tidemark has no views around them.
    pub days_left_out: usize,
}

impl Comparison {
    /// Compares an export with the numbers for its days.
    pub fn of(export: &Export, numbers: &Numbers) -> Self {
        let joined = Joined::of(export, numbers);
        let all = joined.rows.iter().fold(PageDay::default(), |mut all, row| {
            all.add(row);
            all
        });
        let time_zone = time_zone(numbers);
        let ours = signed(all.views.ours) + time_zone.views;
        let mut causes = vec![time_zone, joined.spelling, joined.bots];
        // Other events are not known by page, so they explain what bots leave over on all pages together.
        // Tidemark has the export's views without a page under their pages, so these views are not missing.
        let pages = joined.rows.iter().filter(|row| row.url != WITHOUT_PAGE);
        let mut left: u64 = pages.map(|row| row.unexplained().min(0).unsigned_abs()).sum();
        for (kind, counted) in [
            (CauseKind::Duplicates, numbers.elsewhere.duplicates),
            (CauseKind::Rejected, Some(numbers.rejected)),
            (CauseKind::DoNotTrack, numbers.elsewhere.do_not_track),
        ] {
            let explained = counted.unwrap_or(0).min(left);
            left -= explained;
            causes.push(Cause { kind, views: -signed(explained), counted });
        }
        let has_visitors = !numbers.lacks_visitors && export.rows.iter().any(|row| row.visitors.is_some());
        let views = Counts { ours: u64::try_from(ours).unwrap_or(0), theirs: all.views.theirs };
        let explained: i64 = causes.iter().map(|cause| cause.views).sum();
        Self {
            views,
            visitors: has_visitors.then_some(all.visitors),
            unexplained: views.difference() - explained,
            causes,
            rows: joined.rows,
            days_left_out: joined.days_left_out,
        }
    }

    /// Returns the numbers per page, the largest difference first.
    pub fn pages(&self) -> Vec<PageDay> {
        let mut pages = self.sums(|row| (None, row.url.as_str()));
        pages.sort_by_key(|page| std::cmp::Reverse(page.views.difference().unsigned_abs()));
        pages
    }

    /// Returns the numbers per day in order; none if the export has no days.
    pub fn days(&self) -> Vec<PageDay> {
        let mut days = self.sums(|row| (row.day, ""));
        days.retain(|day| day.day.is_some());
        days
    }

    fn sums<'a>(&'a self, key: impl Fn(&'a PageDay) -> (Option<Date>, &'a str)) -> Vec<PageDay> {
        let mut sums: BTreeMap<(Option<Date>, &str), PageDay> = BTreeMap::new();
        for row in &self.rows {
            let (day, url) = key(row);
            let sum = sums.entry((day, url));
            sum.or_insert_with(|| PageDay { day, url: url.to_owned(), ..PageDay::default() }).add(row);
        }
        sums.into_values().collect()
    }
}

struct Joined {
    rows: Vec<PageDay>,
    spelling: Cause,
    bots: Cause,
    days_left_out: usize,
}

impl Joined {
    fn of(export: &Export, numbers: &Numbers) -> Self {
        let urls: HashSet<&str> = numbers.rows.iter().map(|row| row.url.as_str()).collect();
        let spelling = Spelling::of(&numbers.site, urls.iter().copied());
        let mut rows: BTreeMap<(Option<Date>, PageKey), (PageDay, u64)> = BTreeMap::new();
        let mut most = BTreeMap::new();
        let mut respelled = 0;
        let mut left_out = BTreeSet::new();
        for row in &numbers.rows {
            // A page may be stored under several spellings of its URL.
            let key = PageKey::of(&spelling.url(&row.url).unwrap_or_else(|| row.url.clone()));
            // A page has the URL that most of its readers saw.
            let name: &mut (u64, &str) = most.entry(key.clone()).or_default();
            if name.1.is_empty() || row.views > name.0 {
                *name = (row.views, &row.url);
            }
            let (sum, bots) = rows.entry((row.day, key)).or_default();
            sum.views.ours += row.views;
            sum.visitors.ours += row.visitors;
            *bots += row.bots;
        }
        for row in &export.rows {
            let is_compared = |day: &Date| numbers.range.is_none_or(|(from, to)| (from..=to).contains(day));
            if let Some(day) = row.day.filter(|day| !is_compared(day)) {
                left_out.insert(day);
                continue;
            }
            let url = match row.page.as_str() {
                "" => WITHOUT_PAGE.to_owned(),
                page => spelling.url(page).unwrap_or_else(|| page.to_owned()),
            };
            let (sum, _) = rows.entry((row.day, PageKey::of(&url))).or_default();
            if sum.views.ours > 0 && !row.page.is_empty() && !urls.contains(spelling.path(&row.page)) {
                respelled += row.views;
            }
            sum.views.theirs += row.views;
            sum.visitors.theirs += row.visitors.unwrap_or(0);
            if sum.url.is_empty() {
                sum.url = url;
            }
        }
        let counted = rows.values().map(|(_, bots)| bots).sum();
        let rows = rows.into_iter().map(|((day, key), (sum, bots))| {
            let url = most.get(&key).map_or(sum.url, |(_, url)| (*url).to_owned());
            let missing = sum.views.difference().min(0).unsigned_abs();
            PageDay { day, url, bots: bots.min(missing), ..sum }
        });
        let rows: Vec<PageDay> =
            rows.filter(|row| row.views != Counts::default() || row.visitors != Counts::default()).collect();
        let explained: u64 = rows.iter().map(|row| row.bots).sum();
        Self {
            spelling: Cause { kind: CauseKind::Spelling, views: 0, counted: Some(respelled) },
            bots: Cause {
                kind: CauseKind::Bots,
                views: -signed(explained),
                counted: (!numbers.lacks_bots).then_some(counted),
            },
            rows,
            days_left_out: left_out.len(),
        }
    }
}

/// Compares the site's days with those of the export's time zone.
fn time_zone(numbers: &Numbers) -> Cause {
    let local = &numbers.site_days;
    let exported = &numbers.days;
    let is_same = numbers.timezone == numbers.site_timezone;
    let views_on = |days: &Days, day: &Date| days.get(day).copied().unwrap_or(0);
    let days: BTreeSet<&Date> =
        if is_same { BTreeSet::new() } else { local.keys().chain(exported.keys()).collect() };
    let differences =
        || days.iter().map(|day| signed(views_on(local, day)) - signed(views_on(exported, day)));
    let more: i64 = differences().filter(|difference| *difference > 0).sum();
    let less: i64 = -differences().filter(|difference| *difference < 0).sum::<i64>();
    Cause { kind: CauseKind::TimeZone, views: more - less, counted: Some(more.max(less).unsigned_abs()) }
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
