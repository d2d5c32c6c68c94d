//! Moves of all pages that begin alike, such as from `/blog/*` to `/news/*`.
//!
//! The longest beginning that a move names decides. So after a move from `/*` to `/shop/*`, the page `/shop/cart` stays where it is.

use super::renames::Renames;

/// End of both addresses of such a move.
pub(crate) const STAR: char = '*';
/// Moves that a page can follow. The second one is for a folder within the first one's target. Each further one would multiply its addresses.
const MAX_STEPS: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Folders {
    renames: Renames,
    /// The beginnings that moves name, the longest first.
    beginnings: Vec<String>,
}

impl Folders {
    pub(super) fn add(&mut self, from: &str, to: &str) {
        self.renames.add(from, to);
        for beginning in [from, to] {
            if self.renames.current(beginning).is_some()
                && !self.beginnings.iter().any(|known| known == beginning)
            {
                let at = self.beginnings.partition_point(|known| known.len() >= beginning.len());
                self.beginnings.insert(at, beginning.to_owned());
            }
        }
    }

    /// Returns the beginning that has taken the place of exactly this one.
    pub(super) fn renamed(&self, beginning: &str) -> Option<&str> {
        self.renames.current(beginning).filter(|&current| current != beginning)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.beginnings.is_empty()
    }

    fn matching<'a>(&'a self, url: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.beginnings
            .iter()
            .filter_map(move |beginning| Some((beginning.as_str(), url.strip_prefix(beginning)?)))
    }

    pub(super) fn contains(&self, url: &str) -> bool {
        self.matching(url).next().is_some()
    }

    /// Returns true if a page with this beginning can be in a folder that a move names.
    pub(super) fn touches(&self, prefix: &str) -> bool {
        self.contains(prefix) || self.beginnings.iter().any(|beginning| beginning.starts_with(prefix))
    }

    fn step(&self, url: &str) -> Option<String> {
        let (beginning, rest) = self.matching(url).next()?;
        let current = self.renamed(beginning)?;
        Some(format!("{current}{rest}"))
    }

    /// Returns the address at which a page ends up; `None` if it stays. It also stays if it would move on, so a result never moves again.
    pub(super) fn current(&self, url: &str) -> Option<String> {
        let mut moved = self.step(url)?;
        for _ in 0..MAX_STEPS {
            let Some(next) = self.step(&moved) else { return Some(moved) };
            moved = next;
        }
        None
    }

    /// Returns the addresses that end up at this one.
    pub(super) fn earlier(&self, current: &str) -> Vec<String> {
        let mut all = Vec::new();
        let mut last = vec![current.to_owned()];
        for _ in 0..MAX_STEPS {
            last = last.iter().flat_map(|url| self.steps_back(url)).collect();
            all.extend(last.iter().filter(|url| self.current(url).as_deref() == Some(current)).cloned());
        }
        all
    }

    fn steps_back(&self, url: &str) -> Vec<String> {
        let mut before = Vec::new();
        for (beginning, rest) in self.matching(url) {
            before.extend(self.renames.earlier(beginning).iter().map(|earlier| format!("{earlier}{rest}")));
        }
        before.retain(|earlier| self.step(earlier).as_deref() == Some(url));
        before.sort_unstable();
        before.dedup();
        before
    }

    /// Returns an upper bound on the addresses of one page.
    pub(super) fn most_addresses(&self) -> u64 {
        (0..=MAX_STEPS as u32).map(|steps| (self.renames.pairs().count() as u64).pow(steps)).sum()
    }
}
