//! Columns of exports, recognised by their names.
//!
//! Owns: the names in the exports of each product, and the address of a page from several columns.

use csv::StringRecord;

/// Names of columns in lower case, with spaces for underscores. The first name that a table has is used.
// The last one is that of Tidemark's own CSV.
const DATE: [&str; 6] = ["date", "day", "datum", "tag", "jour", "time"];
const PAGE: [&str; 20] = [
    // An address is exact, and a label is not.
    "metadata url",
    "metadata: url",
    "page url",
    "url",
    "page location",
    "page path + query string and screen class",
    "page path + query string",
    "page path and screen class",
    "page path",
    "pagepath",
    "pagepathplusquerystring",
    "pagelocation",
    "seitenpfad und bildschirmklasse",
    "seitenpfad",
    "page",
    "path",
    "seite",
    "name",
    "label",
    "bezeichnung",
];
const HOST: [&str; 3] = ["hostname", "host", "host name"];
const VIEWS: [&str; 10] = [
    "nb hits",
    "pageviews",
    "page views",
    "views",
    "screenpageviews",
    "aufrufe",
    "seitenansichten",
    "seitenaufrufe",
    "hits",
    "pages vues",
];
const VISITORS: [&str; 12] = [
    "nb uniq visitors",
    "sum daily nb uniq visitors",
    "unique visitors",
    "visitors",
    "active users",
    "activeusers",
    "total users",
    "totalusers",
    "users",
    "aktive nutzer",
    "nutzer",
    "besucher",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Product {
    Plausible,
    Matomo,
    GoogleAnalytics,
    /// Table that a person or another program wrote.
    Plain,
}

impl Product {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plausible => "Plausible",
            Self::Matomo => "Matomo",
            Self::GoogleAnalytics => "Google Analytics",
            Self::Plain => "CSV",
        }
    }

    fn of(names: &[String]) -> Self {
        let has = |name: &str| names.iter().any(|column| column == name);
        if has("nb hits") || has("metadata url") || has("metadata: url") || has("label") && has("pageviews") {
            Self::Matomo
        } else if names
            .iter()
            .any(|name| ["page path", "pagepath", "seitenpfad"].iter().any(|start| name.starts_with(start)))
        {
            Self::GoogleAnalytics
        } else if has("pageviews") && (has("hostname") || has("name") || has("visits")) {
            Self::Plausible
        } else {
            Self::Plain
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Columns {
    pub(super) product: Product,
    pub(super) date: Option<usize>,
    pub(super) page: usize,
    pub(super) views: usize,
    pub(super) visitors: Option<usize>,
    host: Option<usize>,
    /// The pages are labels of a tree, not addresses.
    has_labels: bool,
}

impl Columns {
    /// Returns the columns if a record is the header of a table of pages.
    pub(super) fn of(record: &StringRecord) -> Option<Self> {
        // Most records are rows, whose fields have digits.
        if record.len() < 2 {
            return None;
        }
        let names: Vec<String> = record.iter().map(normal).collect();
        let find =
            |aliases: &[&str]| aliases.iter().find_map(|alias| names.iter().position(|name| name == alias));
        let page = find(&PAGE)?;
        let views = find(&VIEWS)?;
        let product = Product::of(&names);
        Some(Self {
            product,
            date: find(&DATE),
            page,
            views,
            visitors: find(&VISITORS),
            host: find(&HOST),
            has_labels: product == Product::Matomo && matches!(names[page].as_str(), "label" | "bezeichnung"),
        })
    }

    /// Returns the address of a record's page.
    pub(super) fn page(&self, record: &StringRecord) -> Result<String, String> {
        let field = |at: usize| record.get(at).map(str::trim).unwrap_or_default();
        let page = field(self.page);
        let host = self.host.map(field).unwrap_or_default();
        let is_folder = if self.has_labels {
            !page.starts_with('/') && !page.contains("://")
        } else {
            self.product == Product::Matomo && page.is_empty()
        };
        if is_folder {
            let label = record.get(0).unwrap_or_default();
            return Err(format!("{label:?} is a folder or no page: export the flat report"));
        }
        if page.is_empty() {
            return Err("the page is missing".to_owned());
        }
        let has_host = host.contains('.') && page.starts_with('/');
        Ok(if has_host { format!("https://{host}{page}") } else { page.to_owned() })
    }
}

fn normal(name: &str) -> String {
    name.trim_matches(|letter: char| letter.is_whitespace() || letter == '"' || letter == '\u{feff}')
        .to_lowercase()
        .replace('_', " ")
}
