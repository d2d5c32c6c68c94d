//! Records of owners, for clusters in one process. Those have no sign-in, so a test writes to their store.

use crate::clusters::in_process::Cluster;
use std::ops::Range;
use tidemark_history::settings;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::Content;
use tidemark_proto::v1::{self, settings_store_client::SettingsStoreClient};

/// Hides the events of a period that have these values.
pub fn hide(site: &str, times: Range<EventTime>, values: &[(&str, &str)], amount: Option<u64>) -> Content {
    let filter = |&(dimension, value): &(&str, &str)| v1::Filter {
        dimension: dimension.to_owned(),
        r#in: vec![value.to_owned()],
        ..v1::Filter::default()
    };
    let [from_ms, to_ms] = [times.start, times.end].map(EventTime::as_unix_ms);
    let hidden = v1::HiddenEvents {
        site: site.to_owned(),
        from_ms,
        to_ms,
        filters: values.iter().map(filter).collect(),
        amount,
    };
    Content::Correction(v1::Correction {
        summary: "Left out".to_owned(),
        reason: "spam".to_owned(),
        hidden: vec![hidden],
        moves: Vec::new(),
    })
}

/// Moves a page, or with an empty `to` a host to the site's own.
pub fn moved(site: &str, from: &str, to: &str) -> Content {
    let moved = v1::MovedAddress {
        site: site.to_owned(),
        from: from.to_owned(),
        to: to.to_owned(),
        is_host: to.is_empty(),
    };
    Content::Correction(v1::Correction { moves: vec![moved], ..v1::Correction::default() })
}

impl Cluster {
    /// Opens the folder of history.
    pub fn history(&self) -> Store {
        Store::attach(&StoreLocation::Folder(self.folder.path().join("history"))).unwrap()
    }

    /// Replaces all records, and waits until the coordinator follows them.
    pub async fn set_records(&self, sites: &str, contents: Vec<Content>) {
        self.set_records_of_sites(contents.into_iter().map(|content| (sites, content)).collect()).await;
    }

    /// Does the same with a site, or a list of sites, for each record.
    pub async fn set_records_of_sites(&self, contents: Vec<(&str, Content)>) {
        self.until_history_is_read().await;
        let number = settings::read(&self.history()).await.unwrap().version.number + 1;
        let record = |id: usize, site: &str, content| v1::OwnerRecord {
            id: id.to_string(),
            sites: site.split(' ').map(str::to_owned).collect(),
            content: Some(content),
            ..v1::OwnerRecord::default()
        };
        let mut records = Vec::from_iter(
            contents.into_iter().enumerate().map(|(id, (site, content))| record(id, site, content)),
        );
        let marker = format!("version-{number}.example");
        records.push(record(records.len(), &marker, Content::Site(v1::AddedSite::default())));
        let version = v1::OwnerSettings { number, attempt: number, records };
        // Each node would find it within seconds. A retry is faster.
        for node in 0..self.node_count() {
            SettingsStoreClient::connect(self.url(node)).await.unwrap().write(version.clone()).await.unwrap();
        }
        let lacks = || async {
            Some(self.http.get("/v1/settings").await.1).filter(|listing| !listing.contains(&marker))
        };
        crate::churn::members::until("the records", crate::WAIT_TIMEOUT, lacks).await;
    }
}
