//! Disjoint sets of names, each with one current name. A chain of moves becomes one set, and a move within a set changes nothing.

/// Owners choose the keys, so the hasher needs no random seed.
pub(super) type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

#[derive(Debug, Default)]
pub(super) struct Renames {
    /// The current name of a set is its last one. A set that has joined another one is empty.
    sets: Vec<Vec<String>>,
    set_by_name: HashMap<String, usize>,
}

impl Renames {
    pub(super) fn add(&mut self, from: &str, to: &str) {
        if from == to {
            return;
        }
        let [from, to] = [from, to].map(|name| self.set(name));
        if from == to {
            return;
        }
        // The smaller set moves, so a chain of any length moves each name only a few times.
        let (small, large) =
            if self.sets[from].len() < self.sets[to].len() { (from, to) } else { (to, from) };
        let moved = std::mem::take(&mut self.sets[small]);
        for name in &moved {
            self.set_by_name.insert(name.clone(), large);
        }
        let names = &mut self.sets[large];
        let current = names.pop_if(|_| large == to);
        names.extend(moved.into_iter().chain(current));
    }

    fn set(&mut self, name: &str) -> usize {
        *self.set_by_name.entry(name.to_owned()).or_insert_with(|| {
            self.sets.push(vec![name.to_owned()]);
            self.sets.len() - 1
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    fn names(&self, name: &str) -> Option<(&String, &[String])> {
        self.sets[*self.set_by_name.get(name)?].split_last()
    }

    /// Returns the current name of a set that has this one.
    pub(super) fn current(&self, name: &str) -> Option<&str> {
        self.names(name).map(|(current, _)| current.as_str())
    }

    /// Returns the other names of a current one.
    pub(super) fn earlier(&self, name: &str) -> &[String] {
        self.names(name).filter(|(current, _)| *current == name).map_or(&[], |(_, earlier)| earlier)
    }

    /// Returns each earlier name with its current one.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let sets = self.sets.iter().filter_map(|names| names.split_last());
        sets.flat_map(|(current, earlier)| earlier.iter().map(move |name| (name.as_str(), current.as_str())))
    }

    pub(super) fn largest_set(&self) -> u64 {
        self.sets.iter().map(Vec::len).max().unwrap_or(1) as u64
    }
}
