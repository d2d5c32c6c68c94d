//! Fake nodes, clusters of them, and a client.

mod fake_followers;
pub(crate) mod fake_node;
pub(crate) mod http_client;
pub(crate) mod paused_cluster;
pub(crate) mod test_cluster;
