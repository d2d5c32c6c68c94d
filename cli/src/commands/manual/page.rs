//! Structure of a page of the manual: its title and its sections.
//!
//! Anchors have GitHub's form, because the links in the pages use it.

struct Heading<'a> {
    /// Position of the line in the page, in bytes.
    start: usize,
    level: usize,
    text: &'a str,
}

/// Returns the first heading.
pub(super) fn title(page: &str) -> Option<&str> {
    headings(page).first().map(|heading| heading.text)
}

/// Returns the section with this anchor, including its subsections.
pub(super) fn section<'a>(page: &'a str, anchor: &str) -> Option<&'a str> {
    let anchor = anchor.to_lowercase();
    let mut headings = headings(page).into_iter();
    let first = headings.find(|heading| anchor_of(heading.text) == anchor)?;
    let end = headings.find(|heading| heading.level <= first.level).map_or(page.len(), |next| next.start);
    page.get(first.start..end)
}

fn headings(page: &str) -> Vec<Heading<'_>> {
    let mut headings = Vec::new();
    let mut is_code = false;
    let mut start = 0;
    for line in page.split_inclusive('\n') {
        is_code ^= line.trim_start().starts_with("```");
        let text = line.trim_start_matches('#');
        let level = line.len() - text.len();
        if !is_code && level > 0 && text.starts_with(' ') {
            headings.push(Heading { start, level, text: text.trim() });
        }
        start += line.len();
    }
    headings
}

fn anchor_of(heading: &str) -> String {
    let is_kept = |letter: &char| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_');
    heading.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
}
