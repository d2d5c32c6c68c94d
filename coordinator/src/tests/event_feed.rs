//! Streams of single events.

use super::support::paused_cluster::PausedCluster;
use std::time::Duration;
use tidemark_proto::v1;

#[tokio::test(start_paused = true)]
async fn a_stream_that_was_not_read_for_a_minute_reports_a_gap() {
    let cluster = PausedCluster::of(1).await;
    let search = v1::EventsRequest { site: "s.de".to_owned(), ..v1::EventsRequest::default() };
    let mut replies = cluster.analytics().follow_events(search).await.unwrap().into_inner();
    for (pause, has_gap) in [(0, false), (45, false), (75, true), (0, false)] {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        let reply = replies.message().await.unwrap().unwrap();
        assert_eq!(!reply.missing.is_empty(), has_gap, "after {pause} s: {reply:?}");
    }
}
