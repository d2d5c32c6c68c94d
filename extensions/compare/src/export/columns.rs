//! Columns of exports, recognised by their names.

use csv::StringRecord;

/// Columns whose names are read, as many as a spreadsheet has. A line of commas would take 24 times its size in memory.
pub(super) const MAX_COLUMNS: usize = 16_384;

/// Names of columns in the form of [`normal`]. The first name that a table has is used.
// `time` is the name in Tidemark's own CSV.
const DATE: &[&str] = &["date", "day", "datum", "tag", "jour", "time", "eventdate", "dayindex"];
const PAGE: &[&str] = &[
    // An address is exact, and a label is not.
    "metadataurl",
    "pageurl",
    "url",
    "pagelocation",
    "fullpageurl",
    "pagepath+querystringandscreenclass",
    "pagepath+querystring",
    "pagepathandscreenclass",
    "pagepath",
    "pagepathplusquerystring",
    "unifiedpagepathscreen",
    "seitenpfadundbildschirmklasse",
    "seitenpfad",
    "page",
    "path",
    "pathname",
    "urlpath",
    "seite",
    "name",
    "label",
    "bezeichnung",
];
const HOST: &[&str] = &["hostname", "host"];
const VIEWS: &[&str] = &[
    "nbhits",
    "pageviews",
    "views",
    "screenpageviews",
    "aufrufe",
    "seitenansichten",
    "seitenaufrufe",
    "hits",
    "pagesvues",
];
const VISITORS: &[&str] = &[
    "nbuniqvisitors",
    "sumdailynbuniqvisitors",
    "uniquevisitors",
    "visitors",
    "activeusers",
    "totalusers",
    "users",
    "uniques",
    "aktivenutzer",
    "nutzer",
    "besucher",
];
/// Prefix of the names in Universal Analytics, as its API, databases and R write it.
const GOOGLE_PREFIXES: [&str; 3] = ["ga:", "ga_", "ga."];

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

    fn from_names(names: &[String]) -> Self {
        let has = |name: &str| names.iter().any(|column| column == name);
        if has("nbhits") || has("metadataurl") || has("label") && has("pageviews") {
            Self::Matomo
        } else if names
            .iter()
            .any(|name| ["pagepath", "seitenpfad"].iter().any(|start| name.starts_with(start)))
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
    pub(super) fn from_header(record: &StringRecord) -> Option<Self> {
        // Most records are rows, whose fields have digits.
        if record.len() < 2 {
            return None;
        }
        let names: Vec<String> = record.iter().take(MAX_COLUMNS).map(normal).collect();
        let find =
            |aliases: &[&str]| aliases.iter().find_map(|alias| names.iter().position(|name| name == alias));
        let page = find(PAGE)?;
        let views = find(VIEWS)?;
        let product = Product::from_names(&names);
        Some(Self {
            product,
            date: find(DATE),
            page,
            views,
            visitors: find(VISITORS),
            host: find(HOST),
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

/// Returns true for the header of a table without pages. Universal Analytics puts one with the views of each day below the pages.
pub(super) fn is_other_header(record: &StringRecord) -> bool {
    let has_values = record.as_slice().contains(|letter: char| letter.is_ascii_digit() || letter == '/');
    let names = record.iter().filter(|field| !field.trim().is_empty());
    !has_values
        && names.count() > 1
        && record
            .iter()
            .map(normal)
            .any(|name| [DATE, VIEWS, VISITORS].iter().any(|names| names.contains(&name.as_str())))
}

/// Returns one spelling for `Page path`, `page_path`, `pagePath` and `ga:pagePath`.
fn normal(name: &str) -> String {
    let name = name
        .trim_matches(|letter: char| letter.is_whitespace() || letter == '"' || letter == '\u{feff}')
        .to_lowercase();
    let name = GOOGLE_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(&name);
    name.replace(|letter: char| letter.is_whitespace() || matches!(letter, '_' | '-' | '.' | ':'), "")
}
