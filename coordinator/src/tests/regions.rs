//! Posts beside another region.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use futures::stream::BoxStream;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_server::{Admin, AdminServer};
use tokio::time::sleep;
use tonic::{Request, Response, Status};

const SECOND: Duration = Duration::from_secs(1);

struct FixedPlacement(v1::PlacementReply);

#[tonic::async_trait]
impl Admin for FixedPlacement {
    type WatchPlacementStream = BoxStream<'static, Result<v1::PlacementReply, Status>>;

    async fn placement(
        &self,
        _: Request<v1::PlacementRequest>,
    ) -> Result<Response<v1::PlacementReply>, Status> {
        let mut reply = Response::new(self.0.clone());
        tidemark_server::regions::add_protocol(reply.metadata_mut());
        Ok(reply)
    }

    async fn watch_placement(
        &self,
        _: Request<v1::PlacementRequest>,
    ) -> Result<Response<Self::WatchPlacementStream>, Status> {
        Err(Status::unimplemented("watch_placement"))
    }

    async fn members(&self, _: Request<v1::MembersRequest>) -> Result<Response<v1::MembersReply>, Status> {
        Err(Status::unimplemented("members"))
    }

    async fn forget(&self, _: Request<v1::ForgetRequest>) -> Result<Response<v1::ForgetReply>, Status> {
        Err(Status::unimplemented("forget"))
    }

    async fn drain(&self, _: Request<v1::DrainRequest>) -> Result<Response<v1::DrainReply>, Status> {
        Err(Status::unimplemented("drain"))
    }

    async fn receipts(&self, _: Request<v1::ReceiptsRequest>) -> Result<Response<v1::ReceiptsReply>, Status> {
        Err(Status::unimplemented("receipts"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_post_leaves_a_busy_region_only_if_one_of_its_nodes_is_silent() {
    for (paused, goes_abroad) in [(&[][..], false), (&[1], true), (&[0, 1], true)] {
        let mut config = paused_config();
        config.regions.region = Some("eu".parse().unwrap());
        config.regions.region_nodes = vec![("us".parse().unwrap(), "us:1".to_owned())];
        let abroad = PausedCluster::of(1).await;
        let placement = v1::PlacementReply {
            region: "us".to_owned(),
            shard_count: config.shards.get(),
            replication: 1,
            nodes: vec![v1::Member { address: "us:1".to_owned(), ..abroad.nodes[0].member.to_wire() }],
            ..v1::PlacementReply::default()
        };
        let cluster = PausedCluster::with(2, config).await;
        let routes = abroad.nodes[0].routes().add_service(AdminServer::new(FixedPlacement(placement)));
        cluster.serve("us:1", routes.into_axum_router());
        // The coordinator polls the other region.
        sleep(3 * SECOND).await;
        cluster.nodes[0].set_behavior(Behavior::CountsSlowly(4 * SECOND));
        for &node in paused {
            cluster.pause(node);
        }
        assert_eq!(cluster.post_events(r#"{"site":"a.example","url":"/"}"#).await, 200, "{paused:?}");
        assert_eq!(abroad.nodes[0].take_calls().contains(&NodeCall::Rows), goes_abroad, "{paused:?}");
    }
}
