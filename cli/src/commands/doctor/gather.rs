//! Collects the state of a cluster.

use super::member_certificates::{MemberCertificate, certificates};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_client::{ClientError, Dialer, Link, open};
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::analytics_client::AnalyticsClient;

/// Range in which events may not be committed yet, so that a node or its journal can have the only copy.
const UNCOMMITTED: &str = "-48h";
const TIMEOUT: Duration = Duration::from_secs(5);

/// Failed request.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) message: String,
    /// True if the member has answered that the token is missing, unknown or lacks a scope.
    pub(crate) is_denied: bool,
}

impl<Text: Into<String>> From<Text> for Failure {
    fn from(message: Text) -> Self {
        Self { message: message.into(), is_denied: false }
    }
}

/// Replies of the given node about the cluster, at the beginning and at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeReport {
    pub(crate) before: v1::MembersReply,
    pub(crate) after: v1::MembersReply,
    pub(crate) placement: v1::PlacementReply,
    /// Local time at the middle of the last request, and the error of this estimate.
    pub(crate) local_time_ms: i64,
    pub(crate) uncertainty: Duration,
}

#[derive(Clone, Debug)]
pub(crate) struct CoordinatorReport {
    /// Name of the coordinator if the node knows it, otherwise its address.
    pub(crate) name: String,
    pub(crate) report: Result<v1::Flow, Failure>,
}

#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub(crate) now: EventTime,
    pub(crate) watched_for: Duration,
    pub(crate) to: String,
    pub(crate) node: Result<NodeReport, Failure>,
    /// Nodes that each other reachable node sees.
    pub(crate) views: Vec<(String, BTreeSet<String>)>,
    /// Starts with the coordinator that the user named.
    pub(crate) coordinators: Vec<CoordinatorReport>,
    /// Facts of the given coordinator's answer about the last hour of all sites, and the number of views. The completeness is that of the
    /// last two days.
    pub(crate) answer: Option<Result<(v1::Facts, u64), Failure>>,
    pub(crate) certificates: Vec<MemberCertificate>,
}

impl Observation {
    /// Returns true if the cluster is a single process (`node --single`): the node is its only member, and none is missing.
    pub(crate) fn is_single(&self) -> bool {
        self.members().len() == 1 && self.missing().is_empty() && self.report().is_some()
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &v1::Flow> {
        self.coordinators.iter().filter_map(|seen| seen.report.as_ref().ok())
    }

    fn report(&self) -> Option<&v1::Flow> {
        self.reports().next()
    }

    /// Returns the members in the view of the given node, or of a coordinator.
    pub(crate) fn members(&self) -> &[v1::Member] {
        match (&self.node, self.report()) {
            (Ok(report), _) => &report.after.members,
            (_, Some(report)) => &report.members,
            _ => &[],
        }
    }

    /// Returns the nodes that failed, or stopped without a handover.
    pub(crate) fn missing(&self) -> &[String] {
        match (&self.node, self.report()) {
            (Ok(report), _) => &report.after.missing,
            (_, Some(report)) => &report.missing,
            _ => &[],
        }
    }

    pub(crate) fn placement(&self) -> Option<&v1::PlacementReply> {
        match &self.node {
            Ok(report) => Some(&report.placement),
            Err(_) => self.report()?.placement.as_ref(),
        }
    }

    pub(crate) fn healths(&self) -> impl Iterator<Item = (&str, &v1::NodeHealth)> {
        self.members()
            .iter()
            .filter_map(|member| Some((member.id.as_str(), member.status.as_ref()?.health.as_ref()?)))
    }
}

pub(crate) async fn gather(
    to: &str,
    at: &str,
    dial: &Dialer,
    watch_for: Duration,
    clock: &dyn Clock,
) -> Observation {
    let client = ClusterClient { dial };
    let before = client.members(to).await;
    let (named, ()) = tokio::join!(client.watch(at, watch_for), tokio::time::sleep(watch_for));
    let node = match before {
        Ok(before) => client.after(to, before, clock).await,
        Err(error) => Err(error),
    };
    let mut observed = Observation {
        now: clock.now(),
        watched_for: watch_for,
        to: to.to_owned(),
        node,
        views: Vec::new(),
        coordinators: Vec::new(),
        answer: None,
        certificates: Vec::new(),
    };
    if named.is_ok() {
        observed.answer = Some(client.answer(at).await);
    }
    let members = observed.members().to_vec();
    let is_named = |member: &v1::Member| at.ends_with(&format!("//{}", member.address));
    let name = members.iter().find(|member| is_named(member)).map_or(at, |member| &member.id).to_owned();
    // Either all members use TLS or none.
    let scheme = if to.starts_with("https://") { "https" } else { "http" };
    let url = |member: &v1::Member| format!("{scheme}://{}", member.address);
    let others = members.iter().filter(|member| member.role == "coordinator" && !is_named(member));
    let others = others.filter(|member| !member.doubtful).map(|member| async {
        let report = client.watch(&url(member), Duration::ZERO).await;
        CoordinatorReport { name: member.id.clone(), report }
    });
    let nodes = members.iter().filter(|member| member.role == "node" && !member.doubtful);
    let views = nodes.map(|member| async {
        let reply = client.members(&url(member)).await;
        Some((member.id.clone(), names(&reply.ok()?.members)))
    });
    let (others, views) = tokio::join!(join_all(others), join_all(views));
    if let Some(tls) = &dial.tls {
        let address = |member: &v1::Member| (member.id.clone(), member.address.clone());
        observed.certificates = certificates(members.iter().map(address).collect(), tls).await;
    }
    observed.views = views.into_iter().flatten().collect();
    observed.coordinators.push(CoordinatorReport { name, report: named });
    observed.coordinators.extend(others);
    observed
}

/// Returns the names of nodes that answer.
pub(crate) fn names(members: &[v1::Member]) -> BTreeSet<String> {
    let nodes = members.iter().filter(|member| member.role == "node" && !member.doubtful);
    nodes.map(|member| member.id.clone()).collect()
}

async fn within<T>(call: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, Failure> {
    match tokio::time::timeout(TIMEOUT, call).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(status)) => Err(Failure {
            message: if status.message().is_empty() {
                status.code().to_string()
            } else {
                status.message().to_owned()
            },
            is_denied: matches!(status.code(), tonic::Code::PermissionDenied | tonic::Code::Unauthenticated),
        }),
        Err(_) => Err(format!("no answer within {TIMEOUT:?}").into()),
    }
}

/// Sends requests to members, with a time limit for each.
#[derive(Clone, Copy)]
struct ClusterClient<'a> {
    dial: &'a Dialer,
}

impl ClusterClient<'_> {
    async fn connect(&self, url: &str) -> Result<Link, Failure> {
        match tokio::time::timeout(TIMEOUT, open(url, self.dial)).await {
            Ok(Ok(link)) => Ok(link),
            Ok(Err(ClientError::Unreachable { message, .. })) => Err(message.into()),
            Ok(Err(error)) => Err(error.to_string().into()),
            Err(_) => Err(format!("no connection within {TIMEOUT:?}").into()),
        }
    }

    async fn members(&self, url: &str) -> Result<v1::MembersReply, Failure> {
        let mut client = AdminClient::new(self.connect(url).await?);
        let reply = within(client.members(v1::MembersRequest { with_status: true })).await?;
        Ok(reply.into_inner())
    }

    async fn after(
        &self,
        to: &str,
        before: v1::MembersReply,
        clock: &dyn Clock,
    ) -> Result<NodeReport, Failure> {
        let mut client =
            AdminClient::new(self.connect(to).await?).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        let placement = within(client.placement(v1::PlacementRequest {})).await?.into_inner();
        let began_ms = clock.now().as_unix_ms();
        let after = within(client.members(v1::MembersRequest { with_status: true })).await?.into_inner();
        let took_ms = clock.now().as_unix_ms() - began_ms;
        Ok(NodeReport {
            before,
            after,
            placement,
            local_time_ms: began_ms + took_ms / 2,
            uncertainty: Duration::from_millis(u64::try_from(took_ms).unwrap_or(0)),
        })
    }

    /// Returns a coordinator's last flow report after `watch_for`. Rates need two reports.
    async fn watch(&self, url: &str, watch_for: Duration) -> Result<v1::Flow, Failure> {
        let mut client = AnalyticsClient::new(self.connect(url).await?)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        let until = tokio::time::Instant::now() + watch_for;
        let mut reports = within(client.watch_flow(v1::FlowRequest { every_ms: 1000 })).await?.into_inner();
        loop {
            let report = within(reports.message()).await?.ok_or("the stream of reports ended")?;
            if tokio::time::Instant::now() >= until {
                return Ok(report);
            }
        }
    }

    async fn answer(&self, url: &str) -> Result<(v1::Facts, u64), Failure> {
        let client = AnalyticsClient::new(self.connect(url).await?);
        let ask = async |from: &str| {
            let query = v1::Query {
                site: "*".into(),
                measures: vec!["views".into()],
                from: from.into(),
                ..v1::Query::default()
            };
            within(client.clone().query(query)).await.map(tonic::Response::into_inner)
        };
        let answer = ask("-1h").await?;
        let days = ask(UNCOMMITTED).await?.facts.unwrap_or_default();
        let views = answer.rows.first().and_then(|row| match row.values.first()?.kind.as_ref()? {
            v1::value::Kind::Integer(views) => Some(*views),
            v1::value::Kind::Text(_) | v1::value::Kind::Number(_) => None,
        });
        let v1::Facts { complete, shards_asked, shards_answered, missing, .. } = days;
        let facts = answer.facts.unwrap_or_default();
        Ok((v1::Facts { complete, shards_asked, shards_answered, missing, ..facts }, views.unwrap_or(0)))
    }
}
