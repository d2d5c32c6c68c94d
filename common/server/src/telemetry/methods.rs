//! Methods that calls are counted under.
//!
//! A call to any other path counts as `other`, so that invented paths create no time series.

use prost::Message as _;
use prost_types::FileDescriptorSet;
use std::collections::HashMap;
use std::sync::Arc;

/// Name of all unknown methods.
pub(crate) const OTHER: &str = "other";
/// Service that every server offers beside its own.
const HEALTH: &str = "grpc.health.v1.Health";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Method {
    /// Service and method without the package, like `Cluster/QueryPartial`.
    pub(crate) name: Arc<str>,
    pub(crate) is_unary: bool,
}

/// Known methods, by the path of a request.
#[derive(Debug)]
pub(crate) struct MethodTable {
    by_path: HashMap<String, Method>,
    other: Method,
}

impl Default for MethodTable {
    fn default() -> Self {
        // The descriptors are part of the program. If they were damaged, all calls would count as `other`.
        let files = FileDescriptorSet::decode(tidemark_proto::DESCRIPTORS).unwrap_or_default().file;
        let mut by_path = HashMap::new();
        for file in &files {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let name = format!("{}/{}", service.name(), method.name()).into();
                    let is_unary = !method.client_streaming() && !method.server_streaming();
                    by_path.insert(path, Method { name, is_unary });
                }
            }
        }
        for (method, is_unary) in [("Check", true), ("Watch", false)] {
            let name = format!("Health/{method}").into();
            by_path.insert(format!("/{HEALTH}/{method}"), Method { name, is_unary });
        }
        Self { by_path, other: Method { name: OTHER.into(), is_unary: false } }
    }
}

impl MethodTable {
    pub(crate) fn of(&self, path: &str) -> Method {
        self.by_path.get(path).unwrap_or(&self.other).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_methods_have_names_and_all_others_share_one() {
        let methods = MethodTable::default();
        let describe = |path| (methods.of(path).name.to_string(), methods.of(path).is_unary);
        assert_eq!(describe("/tidemark.v1.Cluster/QueryPartial"), ("Cluster/QueryPartial".to_owned(), true));
        assert_eq!(describe("/tidemark.v1.Ingest/SendBlocks"), ("Ingest/SendBlocks".to_owned(), false));
        assert_eq!(describe("/grpc.health.v1.Health/Check"), ("Health/Check".to_owned(), true));
        for path in ["/tidemark.v1.Cluster/Nothing", "/", "", "/tidemark.v1.Cluster/QueryPartial/"] {
            assert_eq!(describe(path).0, OTHER);
        }
    }
}
