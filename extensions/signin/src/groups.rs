//! Table of groups.
//!
//! Invariant: a person sees single events of a site only if one group has both the site and `events`.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::owner::Role;
use tidemark_server::access::Requirement;
use tidemark_server::access::caller::Sites;
use tidemark_server::access::token::Scope;

/// Most groups of the table. The keys of all of them fit into a cookie.
pub const MAX_GROUPS: usize = 256;

const EVERYONE: &str = "*";

/// Permissions of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Sites whose numbers the group sees.
    pub sites: Sites,
    /// The group also sees single events of these sites.
    pub events: bool,
    /// Its role on these sites. An owner always sees single events.
    pub role: Role,
}

/// Short form of a name in the table. Names from outside are compared in full, so a collision cannot be provoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct GroupKey([u8; 8]);

pub(crate) struct GroupTable {
    keys: BTreeMap<String, GroupKey>,
    groups: BTreeMap<GroupKey, Group>,
}

impl GroupTable {
    pub(crate) fn new(table: BTreeMap<String, Group>) -> Self {
        let mut keys = BTreeMap::new();
        let mut groups = BTreeMap::new();
        for (name, group) in table {
            let key = GroupKey(crate::digest("group", &name));
            keys.insert(name, key);
            groups.insert(key, group);
        }
        Self { keys, groups }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.keys.iter().filter_map(|(name, key)| Some((name, self.groups.get(key)?)))
    }

    /// Returns the keys of those groups that are in the table.
    pub(crate) fn keys_of<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> BTreeSet<GroupKey> {
        names.into_iter().filter_map(|name| self.keys.get(name).copied()).collect()
    }

    /// Returns `None` for a person who sees no site.
    pub(crate) fn rights_of(&self, keys: &BTreeSet<GroupKey>) -> Option<GroupRights> {
        let keys = keys.iter().chain(self.keys.get(EVERYONE));
        let groups: Vec<&Group> = keys.filter_map(|key| self.groups.get(key)).collect();
        let numbers = sites_of(groups.iter().copied())?;
        let events =
            sites_of(groups.iter().copied().filter(|group| group.events || group.role == Role::Owner));
        let mut roles = BTreeMap::new();
        for role in Role::ALL {
            roles.extend(
                sites_of(groups.iter().copied().filter(|group| group.role >= role))
                    .map(|sites| (role, sites)),
            );
        }
        Some(GroupRights { numbers, events, roles })
    }
}

fn sites_of<'a>(groups: impl Iterator<Item = &'a Group>) -> Option<Sites> {
    let mut union = BTreeSet::new();
    for group in groups {
        let Sites::Named(names) = &group.sites else { return Some(Sites::All) };
        union.extend(names.iter().cloned());
    }
    (!union.is_empty()).then_some(Sites::Named(union))
}

/// Permissions of all groups of a person.
pub(crate) struct GroupRights {
    pub(crate) numbers: Sites,
    /// A subset of `numbers`.
    pub(crate) events: Option<Sites>,
    pub(crate) roles: BTreeMap<Role, Sites>,
}

impl GroupRights {
    /// Returns the scopes and sites for a request. All scopes of a grant have the same sites, so a person with events of fewer sites gets
    /// that scope only on the paths that need it.
    pub(crate) fn for_path(self, requirement: Requirement) -> (BTreeSet<Scope>, Sites) {
        let needs_events = matches!(
            requirement,
            Requirement::SomeSite([Scope::Events]) | Requirement::AllSites(Scope::Events)
        );
        match self.events {
            Some(sites) if needs_events || sites == self.numbers => {
                ([Scope::Query, Scope::Events].into(), sites)
            }
            _ => ([Scope::Query].into(), self.numbers),
        }
    }
}
