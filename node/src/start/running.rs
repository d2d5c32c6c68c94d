//! Connects the parts of a node, and runs them.

use super::storage::Storage;
use super::{NodeParts, StartError};
use crate::api::grpc::ingest::orders::WaitingOrders;
use crate::api::grpc::{Inner, Services};
use crate::api::http;
use crate::api::serve::{limits, routes, serve};
use crate::committed::past_orders::PastOrders;
use crate::config::NodeConfig;
use crate::ingest::admission::Admission;
use crate::ingest::imported_days;
use crate::ingest::quotas::QuotaTracker;
use crate::query::QueryExecutor;
use crate::query::change_notifier::ChangeNotifier;
use crate::query::job::QueryBudgets;
use crate::query::stored_events::EventFinder;
use crate::regions::{Exchange, ExchangeParts};
use crate::replication::anti_entropy::{AntiEntropy, AntiEntropyParts};
use crate::replication::peers::{Peers, SendSettings};
use crate::replication::router::{Rounds, Router};
use crate::replication::routing::ShardRouting;
use crate::shard::backlog::Backlog;
use crate::shard::quarantine::Quarantine;
use crate::shard::unreadable::UnreadableBlocks;
use crate::shard::{ShardHandle, ShardResources, Supervisor};
use crate::upkeep::SettingsCache;
use crate::upkeep::{BackgroundTasks, JobContexts, TaskContext};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tidemark_model::data::frames::shard::{ScratchPool, ShardRules};
use tidemark_refused::CopyTask;
use tidemark_refused::Keeper;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Time for flushing closed buckets when the node stops. Unflushed blocks stay in the journal.
const FLUSH_WITHIN: Duration = Duration::from_secs(10);

/// Parts of a node that has started.
pub(super) struct RunningParts {
    pub(super) context: TaskContext,
    supervisor: Supervisor,
    view_follower: JoinHandle<()>,
    refused: Option<Arc<Keeper>>,
    /// Set once the shards have counted the journal.
    recovered: Arc<AtomicBool>,
    drain: CancellationToken,
    stop: CancellationToken,
    history_stop: CancellationToken,
}

impl RunningParts {
    /// Starts the shards and replication. Returns them with the gRPC services.
    pub(super) async fn start(
        config: NodeConfig,
        parts: &NodeParts,
        storage: Storage,
        stop: CancellationToken,
        drain: CancellationToken,
    ) -> Result<(Self, Services), StartError> {
        let view = parts.membership.view();
        let first = Arc::clone(&view.borrow());
        let expects_others = parts.membership.expects_others();
        let routing =
            ShardRouting::of(config.id.clone(), first, expects_others, config.shards, config.replication);
        let routing = watch::Sender::new(Arc::new(routing));
        let changes = ChangeNotifier::new(Arc::clone(&parts.clock));
        let resources = Arc::new(shard_resources(&config, &storage, routing.subscribe(), changes));
        // Actors for all shards, even if others own them: an actor without blocks costs little, and owners change.
        let all = config.shards.shards().collect();
        let (supervisor, shards) =
            Supervisor::start(all, Arc::clone(&resources), Arc::clone(&parts.clock)).await?;
        storage.history.hand_over.attach(shards.clone());

        let router = Arc::new(router(&config, parts, &resources, &shards));
        let anti_entropy = Arc::new(AntiEntropy::new(AntiEntropyParts {
            shards: config.shards,
            replication: config.replication,
            membership: parts.membership.clone(),
            routing,
            resources: Arc::clone(&resources),
            local_shards: shards.clone(),
            peers: Arc::clone(&router.peers),
            router: Arc::clone(&router),
            history: Arc::clone(&storage.history),
            completeness: Arc::clone(&storage.completeness),
            clock: Arc::clone(&parts.clock),
            check_every: config.check_every,
            meter: storage.meter.clone(),
        }));
        anti_entropy.apply_view(Arc::clone(&view.borrow()));
        let view_follower =
            tokio::spawn(Arc::clone(&anti_entropy).follow_views(storage.history_stop.clone()));
        let changes = Arc::clone(&resources.changes);
        tokio::spawn(changes.run(storage.history.watch(), resources.routing.clone(), stop.clone()));

        let admission = Arc::new(Admission::new(config.in_flight_bytes, config.memory_budget_bytes));
        let settings = Arc::new(SettingsCache::new(Arc::clone(&storage.history), parts.access.clone()));
        let job_contexts = JobContexts::new(&config, &storage.history, &parts.clock, Arc::clone(&settings));
        let exchange = ExchangeParts {
            config: config.regions.clone(),
            retention: config.retention.or_default(),
            clock: Arc::clone(&parts.clock),
            view: view.clone(),
            acceptance: Arc::clone(&storage.acceptance),
            resources: Arc::clone(&resources),
            router: Arc::clone(&router),
            admission: Arc::clone(&admission),
            history: Arc::clone(&storage.history),
            job_contexts: job_contexts.clone(),
            completeness: Arc::clone(&storage.completeness),
            run: parts.seed,
        };
        let connect = parts.telemetry.connect(ServerKind::node, Arc::clone(&parts.connect));
        let past_orders = PastOrders::new(
            Arc::clone(&storage.history),
            Arc::clone(&parts.clock),
            config.retention.or_default().raw,
            config.memory_budget_bytes,
        );
        let context = TaskContext {
            past_orders: Arc::new(past_orders),
            view,
            peers: Arc::clone(&router.peers),
            acceptance: Arc::clone(&storage.acceptance),
            admission,
            query_budgets: Arc::new(QueryBudgets::new(config.max_queries.get(), config.memory_budget_bytes)),
            job_contexts,
            settings,
            log_copies: Arc::clone(&storage.log_copies),
            regions: Arc::new(Exchange::new(exchange, &connect)),
            quotas: Arc::new(QuotaTracker::new(config.site_quotas.clone())),
            config,
            clock: Arc::clone(&parts.clock),
            resources,
            shards,
            anti_entropy,
            history: Arc::clone(&storage.history),
            resident_bytes: parts.resident_bytes,
            meter: storage.meter.clone(),
        };
        let running = Self {
            context,
            supervisor,
            view_follower,
            refused: storage.refused.clone(),
            recovered: Arc::default(),
            drain,
            stop,
            history_stop: storage.history_stop.clone(),
        };
        let services = running.services(parts, storage, router);
        Ok((running, services))
    }

    fn services(&self, parts: &NodeParts, storage: Storage, router: Arc<Router>) -> Services {
        let TaskContext { config, clock, resources, history, meter, .. } = &self.context;
        Services::new(Inner {
            calendars: config.calendars.clone(),
            tls: parts.tls.clone(),
            id: config.id.clone(),
            view: parts.membership.view(),
            peers: Arc::clone(&router.peers),
            router,
            anti_entropy: Arc::clone(&self.context.anti_entropy),
            admission: Arc::clone(&self.context.admission),
            quotas: Arc::clone(&self.context.quotas),
            settings: Arc::clone(&self.context.settings),
            log_copies: Arc::clone(&self.context.log_copies),
            queries: QueryExecutor::new(
                Arc::clone(&self.context.query_budgets),
                config.query_timeout,
                meter.clone(),
                Arc::clone(history),
                Arc::clone(resources),
                clock.now(),
            ),
            events: EventFinder::new(Arc::clone(history), Arc::clone(resources), config.destinations.clone()),
            resources: Arc::clone(resources),
            history: Arc::clone(history),
            replication: config.replication,
            completeness: storage.completeness,
            regions: Arc::clone(&self.context.regions),
            recovered: Arc::clone(&self.recovered),
            rules: resources.rules.clone(),
            keep_params: config.keep_params.clone(),
            row_params: config.row_params(),
            import_times: imported_days::time_rules(config),
            keep_days: config.retention.or_default().days,
            acceptance: storage.acceptance,
            orders: WaitingOrders::default(),
            edge_reports: parking_lot::Mutex::default(),
            past_orders: Arc::clone(&self.context.past_orders),
            clock: Arc::clone(clock),
            metrics: meter.clone(),
            timeout: config.query_timeout,
            overloaded: LogThrottle::default(),
            ignored_names: LogThrottle::default(),
            refused: storage.refused,
            shutdown: self.stop.clone(),
            drain: self.drain.clone(),
        })
    }

    /// Returns the routes of gRPC and HTTP.
    pub(super) fn routes(
        &self,
        services: Services,
        parts: &NodeParts,
    ) -> Result<axum::Router, tonic_reflection::server::Error> {
        let pages = http::Pages {
            registry: Arc::clone(&parts.registry),
            shards: self.context.shards.clone(),
            recovered: Arc::clone(&self.recovered),
            drain: self.drain.clone(),
            routing: self.context.resources.routing.clone(),
            duties: self.context.config.duties.as_slice().into(),
        };
        let grpc = routes(services, &parts.access)?;
        // Outside of the access control, so that refused calls are counted as well.
        let grpc = parts.telemetry.grpc(ServerKind::node, grpc);
        Ok(parts.telemetry.http(ServerKind::node, pages.add_to(grpc, &parts.access)))
    }

    /// Serves until the node has drained or must stop. Then flushes closed buckets, and stops all parts.
    pub(super) async fn serve(
        self,
        port: Port,
        routes: axum::Router,
        telemetry: Telemetry,
        tls: Option<MemberTls>,
    ) {
        let Self { context, stop, drain, .. } = &self;
        let tasks = BackgroundTasks::start(context, Arc::clone(&self.recovered), stop);
        let writing =
            self.refused.clone().map(|refused| CopyTask::start(async move |stop| refused.run(stop).await));
        let leaving = async {
            tokio::select! {
                biased;
                // The node has stopped serving already, so it cannot hand over.
                () = stop.cancelled() => return,
                () = drain.cancelled() => {}
            }
            context.anti_entropy.leave(context.config.drain_timeout).await;
            stop.cancel();
        };
        let serving = async {
            serve(port, routes, limits(context.config.max_connections), (telemetry, tls), stop.clone()).await;
            stop.cancel();
        };
        tokio::join!(leaving, serving);
        tasks.finish(FLUSH_WITHIN).await;
        if let Some(writing) = writing {
            writing.finish().await;
        }
        self.history_stop.cancel();
        self.view_follower.abort();
        self.supervisor.stop().await;
        // Another process can open the journal from then on.
        let journal = context.resources.journal.clone();
        tidemark_server::work::run(move || journal.close()).await;
    }
}

fn shard_resources(
    config: &NodeConfig,
    storage: &Storage,
    routing: watch::Receiver<Arc<ShardRouting>>,
    changes: ChangeNotifier,
) -> ShardResources {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    ShardResources {
        scratch_pool: ScratchPool::for_threads(threads),
        rules: ShardRules { schema: Arc::clone(&config.schema), shards: config.shards, times: config.times },
        backlogs: config.shards.shards().map(|_| Backlog::default()).collect(),
        quarantines: config.shards.shards().map(|_| Quarantine::default()).collect(),
        journal: storage.journal.clone(),
        committed: storage.history.watch(),
        committed_blocks: Arc::clone(&storage.history.committed_blocks),
        routing,
        rebuild_slots: Semaphore::new(threads),
        rebuilds: AtomicU64::new(0),
        unreadable: UnreadableBlocks::default(),
        unreadable_log: LogThrottle::default(),
        rebuild_log: LogThrottle::default(),
        changes: Arc::new(changes),
        metrics: storage.meter.clone(),
    }
}

fn router(
    config: &NodeConfig,
    parts: &NodeParts,
    resources: &Arc<ShardResources>,
    shards: &[ShardHandle],
) -> Router {
    let settings =
        SendSettings { shards: config.shards, timeout: config.forward_timeout, bytes: config.peer_bytes };
    let connect = parts.telemetry.connect(ServerKind::node, Arc::clone(&parts.connect));
    Router {
        shards: config.shards,
        routing: resources.routing.clone(),
        local_shards: shards.to_vec(),
        resources: Arc::clone(resources),
        peers: Arc::new(Peers::new(settings, connect, resources.metrics.clone())),
        rounds: Rounds::default(),
        min_owners: config.min_owners,
        timeout: config.forward_timeout,
        metrics: resources.metrics.clone(),
    }
}
