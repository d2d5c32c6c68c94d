//! Cache of values that many lines of a log share.
//!
//! Deriving these values for each line would take as long as parsing the line twice.

use super::client::Client;
use super::{ParseOptions, web};
use hashbrown::HashMap;
use std::borrow::Cow;
use tidemark_model::data::web::enrich::{AgentCache, LinkTags, UserAgent};
use tidemark_model::data::web::visitor::client_number;
use xxhash_rust::xxh3::Xxh3;

/// Largest number of cached values of a kind. At this size the cache is cleared.
const MAX_VALUES: usize = 20_000;

/// User agents, visitors and referrers of earlier lines.
#[derive(Clone, Debug, Default)]
pub(super) struct LineCache {
    agents: AgentCache,
    /// Visitors by a hash of client and user agent.
    visitors: HashMap<u128, Visitor>,
    origins: HashMap<Vec<u8>, web::Origin>,
}

/// Facts that follow from a client and its user agent.
#[derive(Clone, Debug)]
pub(super) struct Visitor {
    pub(super) hash: u64,
    pub(super) country: Option<String>,
}

impl LineCache {
    /// Returns the properties of a user agent.
    pub(super) fn agent(&mut self, user_agent: &[u8]) -> UserAgent {
        self.agents.agent(user_agent)
    }

    pub(super) fn visitor(
        &mut self,
        client: Client<'_>,
        user_agent: &[u8],
        options: &ParseOptions,
    ) -> Visitor {
        let mut key = Xxh3::new();
        match client {
            Client::Address(address) => key.update(&client_number(address).to_le_bytes()),
            Client::Host(host) => {
                key.update(&host.len().to_le_bytes());
                key.update(host);
            }
        }
        key.update(user_agent);
        let key = key.digest128();
        let visitor = with_room(&mut self.visitors).entry(key).or_insert_with(|| Visitor {
            hash: options.visitor(client, user_agent),
            country: options.country(client),
        });
        visitor.clone()
    }

    /// Returns the origin of a request.
    pub(super) fn origin(
        &mut self,
        referrer: &[u8],
        tags: LinkTags,
        agent: &UserAgent,
        options: &ParseOptions,
    ) -> Cow<'_, web::Origin> {
        if tags != LinkTags::default() || agent.app().is_some() {
            return Cow::Owned(web::Origin::new(referrer, tags, agent, options));
        }
        if !self.origins.contains_key(referrer) {
            let origin = web::Origin::new(referrer, tags, agent, options);
            with_room(&mut self.origins).insert(referrer.to_vec(), origin);
        }
        self.origins.get(referrer).map_or_else(|| Cow::Owned(web::Origin::default()), Cow::Borrowed)
    }
}

fn with_room<K, V>(values: &mut HashMap<K, V>) -> &mut HashMap<K, V> {
    if values.len() >= MAX_VALUES {
        values.clear();
    }
    values
}
