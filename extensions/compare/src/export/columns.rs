//! Roles of columns, from their content and their names.
//!
//! A known name decides among columns with the same kind of content. Without one, a role goes to the only column that can have it. If several
//! can, the reader asks.

use super::error::shorten;
use super::names::{self, Hint, Role};
use super::tables::Table;
use super::{Choice, ExportError, Layout, date, number};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Product {
    Plausible,
    Matomo,
    GoogleAnalytics,
    Umami,
    /// Table that a person or another program wrote.
    Plain,
}

impl Product {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Plausible => "Plausible",
            Self::Matomo => "Matomo",
            Self::GoogleAnalytics => "Google Analytics",
            Self::Umami => "Umami",
            Self::Plain => "CSV",
        }
    }

    /// Returns the way to an export with days, for the name of a product.
    pub(super) fn remedy_for_days(name: &str) -> &'static str {
        if name == Self::GoogleAnalytics.name() {
            "\"Pages and screens\" has none, so open Explore, make a free form with the rows Date and Page path and the value Views, \
             and export it as CSV"
        } else if name == Self::Plausible.name() {
            "the export of the dashboard has none, so use Site settings, Imports & Exports, Export to CSV"
        } else if name == Self::Matomo.name() {
            "export Behaviour, Pages as a flat table, and write period=day and date=FIRST,LAST into the address of the export"
        } else {
            "export a row per day and page, with days like 2026-12-21"
        }
    }

    fn from_table(table: &Table) -> Self {
        let has = |key: &str| position(&table.columns, key).is_some();
        let has_role = |role| table.columns.iter().any(|column| column.has_role(role));
        let has_google_path =
            table.columns.iter().any(|column| names::has_part(&column.key, "pagepath|seitenpfad"));
        if has("nbhits")
            || has("metadataurl")
            || has_role(Role::Label) && has_role(Role::Views) && !has("views")
        {
            Self::Matomo
        } else if table.range.is_some() || has_google_path {
            Self::GoogleAnalytics
        } else if has("pageviews") && (has("hostname") || has("name") || has("visits")) {
            Self::Plausible
        } else {
            Self::Plain
        }
    }
}

/// Column, with the kinds of its first values.
#[derive(Debug, Default)]
pub(super) struct Column {
    /// Name in the layout.
    pub(super) name: String,
    pub(super) hint: Option<Hint>,
    pub(super) has_slashes: bool,
    /// Name in the form of [`names::normal`].
    key: String,
    /// The line above the header assigns the column to all users.
    is_for_all_users: bool,
    /// A value is the name of the segment of all users.
    names_all_users: bool,
    values: u32,
    addresses: u32,
    days: u32,
    counts: u32,
    /// Other values with a letter, unlike `5%` or `10:00`.
    words: u32,
}

impl Column {
    pub(super) fn new(name: String, header: &str, above: Option<&str>) -> Self {
        let key = names::normal(&shorten(header));
        let is_for_all_users = above.is_some_and(names::is_all_users);
        Self { name, hint: names::hint(&key), key, is_for_all_users, ..Self::default() }
    }

    pub(super) fn sample(&mut self, value: &str) {
        if value.is_empty() || is_placeholder(value) || names::is_sum(value) {
            return;
        }
        self.values += 1;
        self.has_slashes |= value.contains('/');
        if is_address(value) {
            self.addresses += 1;
        } else if date::looks_like_day(value) {
            self.days += 1;
        } else if number::parse(value, b';').is_ok() {
            self.counts += 1;
        } else {
            self.words += u32::from(value.contains(char::is_alphabetic));
            self.names_all_users |= names::is_all_users(value);
        }
    }

    pub(super) fn has_addresses(&self) -> bool {
        // A report of Matomo may have more folders than pages, and one of Google more screens.
        self.is_mostly(self.addresses) || self.addresses > 0 && self.is_named_page()
    }

    pub(super) fn has_days(&self) -> bool {
        self.is_mostly(self.days) && !names::has_part(&self.key, names::NOT_DAYS)
    }

    pub(super) fn has_segments(&self) -> bool {
        self.has_role(Role::Segment) && !self.has_days() || self.names_all_users && !self.has_addresses()
    }

    pub(super) fn has_words_without_role(&self) -> bool {
        self.is_mostly(self.words) && self.hint.is_none()
    }

    /// Reports if the name is that of a field in which each view has one value.
    pub(super) fn divides_views(&self) -> bool {
        names::NOT_SEGMENTS.split('|').any(|part| self.key.starts_with(part) || self.key.ends_with(part))
    }

    /// Reports if the column tells the page or the day of a row.
    pub(super) fn is_key(&self) -> bool {
        self.has_viewed_pages() || self.has_days() || self.is_named_page() || self.has_role(Role::Host)
    }

    pub(super) fn has_viewed_pages(&self) -> bool {
        self.has_addresses() && !names::has_part(&self.key, names::NOT_PAGES)
    }

    fn has_counts(&self) -> bool {
        self.is_mostly(self.counts)
    }

    fn is_mostly(&self, matches: u32) -> bool {
        matches > 0 && 2 * matches >= self.values
    }

    fn has_role(&self, role: Role) -> bool {
        self.hint.is_some_and(|hint| hint.role == role)
    }

    fn is_named_page(&self) -> bool {
        self.has_role(Role::Page) || self.has_role(Role::Label)
    }
}

/// Evidence that a table has the views of pages. A later field matters only if the earlier ones are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fit {
    has_viewed_pages: bool,
    names_views: bool,
    has_days: bool,
}

impl Fit {
    /// Returns `None` for a table without pages or without numbers.
    pub(super) fn new(columns: &[Column]) -> Option<Self> {
        let names_views = columns.iter().any(|column| column.has_role(Role::Views)) || is_umami(columns);
        let is_table = if names_views {
            columns.iter().any(|column| column.has_addresses() || column.is_named_page())
        } else {
            columns.iter().any(Column::has_addresses) && columns.iter().any(Column::has_counts)
        };
        is_table.then(|| Self {
            has_viewed_pages: columns.iter().any(Column::has_viewed_pages),
            names_views,
            has_days: columns.iter().any(Column::has_days),
        })
    }
}

/// Positions of the columns that are read.
pub(super) enum Columns {
    Counts(CountColumns),
    Events(EventColumns),
}

/// Columns of a table with a row per page.
#[derive(Clone, Copy, Debug)]
pub(super) struct CountColumns {
    pub(super) product: Product,
    pub(super) date: Option<usize>,
    pub(super) host: Option<usize>,
    pub(super) page: usize,
    /// Matomo's column of pages and folders.
    pub(super) label: Option<usize>,
    pub(super) views: usize,
    pub(super) visitors: Option<usize>,
}

/// Columns of Umami's table with a row per event.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventColumns {
    pub(super) time: Option<usize>,
    pub(super) host: Option<usize>,
    pub(super) path: usize,
    pub(super) query: Option<usize>,
    pub(super) kind: usize,
    pub(super) session: Option<usize>,
}

/// Columns that may have a role.
enum Guess {
    None,
    One(usize),
    /// The reader asks, even if there is only one.
    Doubtful(Vec<usize>),
}

impl Guess {
    fn among(candidates: Vec<usize>) -> Self {
        match candidates[..] {
            [] => Self::None,
            [at] => Self::One(at),
            _ => Self::Doubtful(candidates),
        }
    }

    fn or_else(self, other: impl FnOnce() -> Self) -> Self {
        if matches!(self, Self::None) { other() } else { self }
    }

    /// Applies the user's choice. The empty name chooses no column.
    fn unless_chosen(self, name: Option<&str>, columns: &[Column]) -> Self {
        match name {
            None => self,
            Some("") => Self::None,
            Some(name) => Self::among(matching(columns, |column| column.name == name)),
        }
    }

    fn column(&self) -> Option<usize> {
        if let Self::One(at) = self { Some(*at) } else { None }
    }

    fn name(&self, columns: &[Column]) -> Option<String> {
        self.column().map(|at| columns[at].name.clone())
    }

    /// Returns the column if there is one, or a question if there are several or the chosen one does not exist.
    fn optional(
        &self,
        role: &str,
        chosen: Option<&str>,
        layout: &Layout,
    ) -> Result<Option<usize>, ExportError> {
        match self {
            Self::None if chosen.is_none_or(str::is_empty) => Ok(None),
            _ => self.required(role, chosen, layout).map(Some),
        }
    }

    fn required(&self, role: &str, chosen: Option<&str>, layout: &Layout) -> Result<usize, ExportError> {
        let candidates = match self {
            Self::One(at) => return Ok(*at),
            Self::None => layout.columns.clone(),
            Self::Doubtful(candidates) => candidates.iter().map(|&at| layout.columns[at].clone()).collect(),
        };
        let unknown = chosen.filter(|name| !name.is_empty());
        Err(ExportError::question(&format!("column of {role}"), unknown, &candidates, layout))
    }
}

impl Columns {
    /// Assigns the roles, and writes them into the layout.
    pub(super) fn choose(table: &Table, choice: &Choice, layout: &mut Layout) -> Result<Self, ExportError> {
        let columns = table.columns.as_slice();
        let event_kind =
            position(columns, "eventtype").filter(|_| is_umami(columns) && choice.views.is_none());
        let [date, page, views, visitors] = if event_kind.is_some() {
            let [time, path, session] =
                ["createdat", "urlpath", "sessionid"].map(|key| position(columns, key));
            [time, path, None, session].map(|at| at.map_or(Guess::None, Guess::One))
        } else {
            [guess_date(columns), guess_page(columns), guess_views(columns), named(columns, Role::Visitors)]
        };
        let date = date.unless_chosen(choice.date.as_deref(), columns);
        let page = page.unless_chosen(choice.page.as_deref(), columns);
        let views = views.unless_chosen(choice.views.as_deref(), columns);
        let visitors = visitors.unless_chosen(choice.visitors.as_deref(), columns);
        layout.columns = columns.iter().map(|column| column.name.clone()).collect();
        [layout.date, layout.page, layout.views, layout.visitors] =
            [&date, &page, &views, &visitors].map(|guess| guess.name(columns));

        let page = page.required("pages", choice.page.as_deref(), layout)?;
        let date = date.optional("days", choice.date.as_deref(), layout)?;
        let host = named(columns, Role::Host).column();
        if let Some(kind) = event_kind {
            let session = visitors.optional("visitors", choice.visitors.as_deref(), layout)?;
            let query = position(columns, "urlquery");
            return Ok(Self::Events(EventColumns { time: date, host, path: page, query, kind, session }));
        }
        let views = views.required("views", choice.views.as_deref(), layout)?;
        let visitors = visitors.optional("visitors", choice.visitors.as_deref(), layout)?;
        let product = Product::from_table(table);
        // Matomo's label is the first column after the day, in any language.
        let label = named(columns, Role::Label).column().unwrap_or(usize::from(date == Some(0)));
        let label = (product == Product::Matomo).then_some(label);
        Ok(Self::Counts(CountColumns { product, date, host, page, label, views, visitors }))
    }
}

fn guess_date(columns: &[Column]) -> Guess {
    best_named(columns, |column| column.has_role(Role::Date) && column.has_days())
        .or_else(|| Guess::among(matching(columns, Column::has_days)))
        // The bad lines then say how to write a day.
        .or_else(|| named(columns, Role::Date))
}

fn guess_page(columns: &[Column]) -> Guess {
    best_named(columns, |column| column.is_named_page() && column.has_addresses())
        .or_else(|| Guess::among(matching(columns, Column::has_viewed_pages)))
        .or_else(|| best_named(columns, Column::is_named_page))
        .or_else(|| Guess::Doubtful(matching(columns, Column::has_addresses)))
}

fn guess_views(columns: &[Column]) -> Guess {
    named(columns, Role::Views).or_else(|| {
        let unknown = matching(columns, |column| column.has_counts() && column.hint.is_none());
        match unknown[..] {
            [at] if !names::has_part(&columns[at].key, names::NOT_VIEWS) => Guess::One(at),
            _ => Guess::Doubtful(matching(columns, Column::has_counts)),
        }
    })
}

fn named(columns: &[Column], role: Role) -> Guess {
    best_named(columns, |column| column.has_role(role))
}

/// Returns the columns with the preferred name among those that meet a condition.
fn best_named(columns: &[Column], condition: impl Fn(&Column) -> bool) -> Guess {
    let ranks = columns.iter().map(|column| {
        column.hint.filter(|_| condition(column)).map(|hint| (hint.rank, !column.is_for_all_users))
    });
    let ranks: Vec<Option<(usize, bool)>> = ranks.collect();
    let Some(&best) = ranks.iter().flatten().min() else { return Guess::None };
    Guess::among((0..columns.len()).filter(|&at| ranks[at] == Some(best)).collect())
}

pub(super) fn matching(columns: &[Column], condition: impl Fn(&Column) -> bool) -> Vec<usize> {
    (0..columns.len()).filter(|&at| condition(&columns[at])).collect()
}

fn position(columns: &[Column], key: &str) -> Option<usize> {
    columns.iter().position(|column| column.key == key)
}

/// Reports if the columns are those of `website_event.csv`. They come from Umami's database, and are never translated.
pub(super) fn is_umami(columns: &[Column]) -> bool {
    ["createdat", "urlpath", "eventtype"].into_iter().all(|key| position(columns, key).is_some())
}

/// Reports if a value is a path or a URL, also without a scheme: `example.com/a`.
pub(super) fn is_address(value: &str) -> bool {
    let Some((start, _)) = value.split_once('/') else { return false };
    let is_host = start.contains('.') && start.ends_with(char::is_alphabetic) && !start.contains(' ');
    matches!(start, "" | "http:" | "https:") || is_host
}

/// Reports if a value stands for unknown or several ones, like `(not set)` and `(other)` in any language.
pub(super) fn is_placeholder(value: &str) -> bool {
    value.starts_with(['(', '（']) && value.ends_with([')', '）'])
}
