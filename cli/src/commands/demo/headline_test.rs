//! Record of the newspaper's headline test. An editor could not start one in the past, whose events the demo has.

use super::traffic::SITE;
use tidemark_coordinator::CoordinatorApi;
use tidemark_loadgen::traffic::newspaper::HeadlineTest;
use tidemark_model::owner::{Content, headline_tests};
use tidemark_proto::v1;

pub(super) async fn register(api: CoordinatorApi, HeadlineTest { test, started }: HeadlineTest) {
    let record = v1::OwnerRecord {
        id: "demo".to_owned(),
        sites: vec![SITE.to_owned()],
        created_ms: started.as_unix_ms(),
        content: Some(Content::HeadlineTest(test)),
        ..v1::OwnerRecord::default()
    };
    // The nodes may still be starting.
    while api.change_settings(|version| headline_tests::start(version, record.clone())).await.is_err() {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}
