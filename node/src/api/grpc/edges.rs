//! `Edges`: tells edges their sites, the salts of these, and each other. Also tells importers of logs what others have imported.

mod logs;
mod mailbox;
pub(crate) mod reports;
mod roster;

use super::{Inner, Services};
use parking_lot::Mutex;
use reports::EdgeReports;
use roster::Roster;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::web::canonical::MAX_SITE_BYTES;
use tidemark_model::data::web::visitor::edge_id;
use tidemark_model::owner::headline_tests;
use tidemark_proto::v1::edges_client::EdgesClient;
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, v1};
use tidemark_server::access::token::{Scope, TokenId};
use tidemark_server::access::{Access, Caller};
use tidemark_server::net::link::Link;
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tonic::{Request, Response, Status};

const FORGET_EVERY: Duration = Duration::from_secs(5);
const MAX_TEXT_BYTES: usize = 256;

pub(crate) struct EdgeService {
    node: Arc<Inner>,
    roster: Arc<Mutex<Roster>>,
    access: Access,
}

impl Services {
    pub(crate) fn edges(&self, access: Access) -> EdgeService {
        let node = Arc::clone(&self.0);
        let roster = Arc::new(Mutex::new(Roster::new(node.clock.now())));
        let aging =
            EdgeService { node: Arc::clone(&node), roster: Arc::clone(&roster), access: access.clone() };
        tokio::spawn(node.shutdown.clone().run_until_cancelled_owned(async move {
            loop {
                tokio::time::sleep(FORGET_EVERY).await;
                aging.forget_old();
            }
        }));
        EdgeService { node, roster, access }
    }
}

impl EdgeService {
    fn forget_old(&self) {
        self.roster.lock().forget_old(self.node.clock.now());
        let has_other_keeper = self.keeper().is_some();
        let mut reports = self.node.edge_reports.lock();
        // The edges report to that node now, so all would look silent here.
        if has_other_keeper {
            *reports = EdgeReports::default();
        }
        reports.forget_old();
    }

    /// Returns a client of the node that keeps the roster; `None` if this one does.
    fn keeper(&self) -> Option<EdgesClient<Link>> {
        let routing = Arc::clone(&self.node.router.routing.borrow());
        let keeper = routing.placement.writers(self.node.rules.shards.shard(0)?).next()?;
        let client = self.node.peers.edges_client(keeper).ok().filter(|_| keeper.id != self.node.id)?;
        Some(client.max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    /// Returns the address at which others reach an edge that listens on all interfaces.
    fn reachable(&self, listen: &str, connected: Option<IpAddr>) -> Option<String> {
        let listen = listen.parse::<SocketAddr>().ok().filter(|listen| listen.ip().is_unspecified())?;
        let connected = connected?.to_canonical();
        if !connected.is_loopback() {
            return Some(SocketAddr::new(connected, listen.port()).to_string());
        }
        let view = self.node.view.borrow();
        let (host, _) = view.nodes().find(|node| node.id == self.node.id)?.address.rsplit_once(':')?;
        Some(format!("{host}:{}", listen.port()))
    }

    fn agree(&self, mut request: v1::CheckInRequest) -> Result<v1::CheckInReply, Status> {
        let settings = self.node.settings.known().map(|known| known.settings);
        let calendars = settings.as_ref().filter(|_| !request.sites.is_empty());
        let calendars = calendars.map(|settings| settings.calendars(&self.node.calendars));
        if let Some(calendars) = &calendars {
            for site in &mut request.sites {
                let calendar = calendars.of(&site.site);
                site.timezone = calendar.timezone.name().to_owned();
                site.week_start = calendar.week_start.to_string();
            }
        }
        let id = edge_id(&request.secret);
        let address = request.contact.as_ref().map(|contact| contact.address.clone());
        let report = request.report.take();
        let mut reply = self.roster.lock().check_in(request, self.node.clock.now())?;
        if let Some(report) = report.filter(|_| !reply.has_twin) {
            self.node.edge_reports.lock().add(id, address.as_deref(), report);
        }
        for site in reply.sites.iter_mut().filter(|_| calendars.is_none()) {
            site.timezone.clear();
        }
        // An owner may have changed a time zone.
        if reply.version != 0 {
            reply.version += settings.map_or(0, |settings| settings.version.number + 1);
        }
        Ok(reply)
    }
}

#[tonic::async_trait]
impl v1::edges_server::Edges for EdgeService {
    async fn list_sites(
        &self,
        request: Request<v1::EdgeSitesRequest>,
    ) -> Result<Response<v1::EdgeSitesReply>, Status> {
        let caller = Caller::of(request.extensions());
        let known = self.node.settings.known().filter(|known| known.is_confirmed());
        let known = known.ok_or_else(|| Status::unavailable("the store does not answer"))?;
        let is_permitted = |site: &str| caller.may(Scope::Ingest, site).is_ok();
        let stories = headline_tests::shown(&known.settings, self.node.clock.now(), is_permitted);
        Ok(Response::new(v1::EdgeSitesReply { sites: known.settings.edge_sites(is_permitted), stories }))
    }

    async fn exchange_logs(
        &self,
        request: Request<v1::LogsRequest>,
    ) -> Result<Response<v1::LogsReply>, Status> {
        let caller = Caller::of(request.extensions());
        logs::exchange(&self.node, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn check_in(
        &self,
        request: Request<v1::CheckInRequest>,
    ) -> Result<Response<v1::CheckInReply>, Status> {
        let caller = Caller::of(request.extensions());
        let connected = request.extensions().get::<PeerInfo>().map(|peer| peer.address.ip());
        let mut request = request.into_inner();
        let texts = request
            .contact
            .iter()
            .map(|contact| contact.address.len() + contact.path.len() + contact.token.len());
        if request.secret.len() + texts.sum::<usize>() > MAX_TEXT_BYTES {
            return Err(Status::invalid_argument(format!(
                "secret and contact have over {MAX_TEXT_BYTES} bytes"
            )));
        }
        // A slice of the request would keep all of it in memory.
        request.secret = request.secret.to_vec().into();
        request.sites.retain(|site| {
            site.site.len() <= MAX_SITE_BYTES && caller.may(Scope::Ingest, &site.site).is_ok()
        });
        if let Some(contact) = request.contact.as_mut().filter(|_| !request.is_forwarded)
            && let Some(address) = self.reachable(&contact.address, connected)
        {
            contact.address = address;
        }
        if let (Some(contact), Caller::Token(grant)) = (&mut request.contact, &caller) {
            contact.token = grant.id.to_string();
        }
        let mut ended_tokens = std::mem::take(&mut request.other_tokens);
        ended_tokens.retain(|id| TokenId::parse(id).is_some_and(|id| self.access.has_ended(&id)));
        let evictions = std::mem::take(&mut request.evictions);
        let reply = match self.keeper().filter(|_| !request.is_forwarded) {
            Some(mut keeper) => keeper.check_in(v1::CheckInRequest { is_forwarded: true, ..request }).await?,
            None => Response::new(self.agree(request)?),
        };
        // After a failure, the edge reports them again.
        self.node.metrics.evictions_at_edges.add(evictions.into());
        let nodes = self.node.view.borrow().nodes().map(|node| node.address.clone()).collect();
        Ok(Response::new(v1::CheckInReply { nodes, ended_tokens, ..reply.into_inner() }))
    }

    async fn relay(
        &self,
        request: Request<v1::RelayRequest>,
    ) -> Result<Response<v1::RelayedMessage>, Status> {
        let request = request.into_inner();
        if let Some(mut keeper) = self.keeper().filter(|_| !request.is_forwarded) {
            return Ok(Response::new(
                keeper.relay(v1::RelayRequest { is_forwarded: true, ..request }).await?.into_inner(),
            ));
        }
        let caller = edge_id(&request.secret);
        let mailbox = self.roster.lock().mailbox(caller, request.to)?;
        mailbox.call(caller, request.call).await.map(Response::new)
    }

    async fn receive(
        &self,
        request: Request<v1::ReceiveRequest>,
    ) -> Result<Response<v1::ReceiveReply>, Status> {
        let request = request.into_inner();
        let receiving = async {
            if let Some(mut keeper) = self.keeper().filter(|_| !request.is_forwarded) {
                return Ok(keeper
                    .receive(v1::ReceiveRequest { is_forwarded: true, ..request })
                    .await?
                    .into_inner());
            }
            let edge = edge_id(&request.secret);
            let mailbox = self.roster.lock().mailbox(edge, edge)?;
            let Some(reply) = request.reply else {
                return Ok(v1::ReceiveReply { calls: mailbox.fetch().await });
            };
            mailbox.answer(reply);
            Ok(v1::ReceiveReply::default())
        };
        let received = self.node.shutdown.run_until_cancelled(receiving).await;
        received.unwrap_or_else(|| Err(Status::unavailable("the node is stopping"))).map(Response::new)
    }
}
