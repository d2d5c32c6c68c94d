//! `tidemark serve`: a single node with an edge in the same process.
//!
//! The edge has no port of its own. The coordinator hands it the requests below `/r`, where the dashboard looks for an edge. The node stays on
//! loopback, so the one port that a proxy forwards has no call between members.

use super::history::owner;
use super::serve::{ProcessContext, SecurityContext, run_node};
use crate::command_line;
use crate::commands::history::GivenSettings;
use crate::failure::UsageError;
use crate::process::listen::local_address;
use crate::settings::DEFAULT_LISTEN;
use crate::settings::edge::EdgeSettings;
use crate::settings::history::StoreSettings;
use crate::settings::node::NodeSettings;
use anyhow::Context as _;
use axum::Router;
use parking_lot::Mutex;
use reqwest::Url;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{
    CoordinatorApi, CoordinatorConfig, Extension, ExtensionError, FixedKind, FixedSetting, ProxyPath,
};
use tidemark_edge::{EdgeConfig, RunningEdge};
use tidemark_model::owner::has_owner;
use tidemark_node::NodeConfig;
use tidemark_server::access::token_file::TokenFile;
use tidemark_server::net::port::Port;
use tidemark_server::routes::Routes;
use tidemark_server::settings::{Flag, Flatten};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const EDGE_PATH: &str = "/r";
const MIN_EDGE_BYTES: u64 = 32 << 20;
const ASK_EVERY: Duration = Duration::from_millis(100);

tidemark_server::settings! {
    /// Settings of a whole installation in one process.
    #[derive(Clone, Debug)]
    pub(crate) struct ServeSettings {
        pub(crate) node: NodeSettings => Flatten,

        /// File with settings of the edge, as for `tidemark edge --config`
        ///
        /// Its port, nodes, tokens and log are ignored. By default the edge has the folder `edge` in --data and a quarter of --memory-budget.
        edge_config: Option<PathBuf> => Flag::path("FILE").optional().example("/etc/tidemark/serve-edge.toml").under("Program"),
    }
}

pub(crate) async fn run(settings: &ServeSettings, shutdown: CancellationToken) -> anyhow::Result<()> {
    let (edge, given) = command_line::parse_edge(settings.edge_config.as_deref())
        .map_err(|error| UsageError::new(error.to_string().trim_start_matches("error: ").trim_end()))?;
    let built_in = BuiltInEdge { config: edge.config()?, settings: edge, given };
    let mut node = settings.node.clone();
    node.single = true;
    if node.access.tokens.is_none() {
        let data = &node.store.data;
        std::fs::create_dir_all(data)
            .with_context(|| format!("cannot create {}: give another --data", data.display()))?;
        let tokens = node.access.tokens.insert(data.join("tokens"));
        if !tokens.exists() {
            TokenFile::change(tokens, |_| Ok(()))?;
        }
    }
    // Only commands like `doctor` look for the node's port, so a second installation on the machine takes any.
    if node.listen == DEFAULT_LISTEN && node.gossip.seeds.is_empty() {
        node.id = Some(node.node_id(DEFAULT_LISTEN)?);
        if TcpListener::bind(DEFAULT_LISTEN).await.is_err() {
            node.listen.set_port(0);
        }
    }
    run_node(&node, Some(built_in), shutdown).await
}

/// Edge that starts between the node and the coordinator.
pub(crate) struct BuiltInEdge {
    config: EdgeConfig,
    settings: EdgeSettings,
    given: GivenSettings,
}

impl BuiltInEdge {
    /// Takes from the node what the edge's own settings leave open.
    pub(super) fn beside(mut self, node: &NodeConfig) -> anyhow::Result<Self> {
        let Self { config, settings, given } = &mut self;
        let lacks = |key: &str| !given.contains(key);
        config.nodes = vec![local_address(node.listen).to_string()];
        config.keep_params =
            if lacks("keep_params") { &node.keep_params } else { &config.keep_params }.clone();
        if !lacks("sources") {
            config.keep_params = config.keep_params.clone().with_sources(settings.source_table.load()?);
        }
        if lacks("spool") {
            config.spool = node.data.join("edge");
        }
        if lacks("memory_budget") {
            config.memory_budget_bytes = usize::try_from((node.memory_budget_bytes / 4).max(MIN_EDGE_BYTES))?;
        }
        EDGE_PATH.clone_into(&mut config.path);
        Ok(self)
    }

    /// Starts the edge, and adds its routes to a coordinator. It stops after that one.
    pub(super) async fn start(
        mut self,
        node: &NodeSettings,
        coordinator: &mut CoordinatorConfig,
        process: &ProcessContext,
        secured: &SecurityContext,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<RunningEdge> {
        let scheme = if secured.tls.is_some() { "https" } else { "http" };
        self.config.nodes[0].insert_str(0, &format!("{scheme}://"));
        let sites = self.config.sites.names().map(str::to_owned).collect();
        let (hand_over, routes) = oneshot::channel();
        let port =
            Port::InMemory { address: coordinator.http, take: Box::new(|routes| _ = hand_over.send(routes)) };
        let edge =
            super::edge::start(self.config, self.settings.geo, port, process, secured, shutdown).await?;
        let routes = Mutex::new(Some(routes.await?));
        coordinator.extensions.push(Arc::new(EdgeRoutes {
            routes,
            proxy_path: coordinator.proxy_path.clone(),
            sites,
        }));
        if !node.sign_in.has_owner() {
            let local = format!("{scheme}://{}/", local_address(coordinator.http)).parse()?;
            let public = node.alerts.address.public_url.clone();
            coordinator.extensions.push(Arc::new(FirstOwner { store: node.store.clone(), public, local }));
        }
        Ok(edge)
    }
}

#[derive(Debug)]
struct EdgeRoutes {
    /// The edge stops when its routes are dropped, so no copy may stay here.
    routes: Mutex<Option<Router>>,
    proxy_path: Option<ProxyPath>,
    sites: Vec<String>,
}

impl Extension for EdgeRoutes {
    fn start(&self, _: &CoordinatorApi, _: &CancellationToken) -> Result<Routes, ExtensionError> {
        if self
            .proxy_path
            .as_ref()
            .is_some_and(|path| format!("{}/", path.as_str()).starts_with(&format!("{EDGE_PATH}/")))
        {
            return Err(
                format!("--proxy-path: {EDGE_PATH} is the path of the tracker: give another one").into()
            );
        }
        Ok(Routes::default())
    }

    fn fixed_settings(&self) -> Vec<FixedSetting> {
        let fixed = |site: &String| FixedSetting {
            kind: FixedKind::Site,
            sites: vec![site.clone()],
            text: site.clone(),
        };
        self.sites.iter().map(fixed).collect()
    }

    fn share_port(&self, coordinator: Router) -> Router {
        let Some(edge) = self.routes.lock().take() else {
            return coordinator;
        };
        let mut both = Router::new().fallback_service(coordinator);
        for prefix in self.proxy_path.iter().map(ProxyPath::as_str).chain([""]) {
            both = both.nest_service(&format!("{prefix}{EDGE_PATH}"), edge.clone());
        }
        both
    }
}

/// Prints a new link at each start, until an owner has used one.
#[derive(Clone, Debug)]
struct FirstOwner {
    store: StoreSettings,
    public: Option<Url>,
    /// Address of a port that listens on all interfaces.
    local: Url,
}

impl FirstOwner {
    async fn invite(self, api: CoordinatorApi) {
        let settings = loop {
            match api.settings() {
                Some(settings) => break settings,
                None => sleep(ASK_EVERY).await,
            }
        };
        let dashboard = self.public.or_else(|| api.url()?.parse().ok()).unwrap_or(self.local);
        if !has_owner(&settings.version)
            && let Err(error) = owner::invite(&self.store, &dashboard).await
        {
            tracing::error!(%error, remedy = "run tidemark owner", "cannot make a link for the first owner");
        }
    }
}

impl Extension for FirstOwner {
    fn start(&self, api: &CoordinatorApi, shutdown: &CancellationToken) -> Result<Routes, ExtensionError> {
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(self.clone().invite(api.clone())));
        Ok(Routes::default())
    }
}
