//! Responses of S3 that a retry does not change, and slow uploads.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::probe::{ProbeError, probe};
use tidemark_history::store::retry::Retryable as _;
use tidemark_history::store::s3_server::{Behaviour, ReceivedRequest, S3Server};
use tidemark_history::store::{Store, StoreError};
use tokio::time::Instant;

/// Starts a server that sends some responses itself, and otherwise works.
pub(crate) fn responding(
    respond: impl Fn(&ReceivedRequest) -> Option<(u16, String)> + Send + Sync + 'static,
) -> S3Server {
    let behaviour = Behaviour { respond: Some(Arc::new(respond)), ..Behaviour::default() };
    S3Server::start_with(&["bucket"], behaviour).unwrap()
}

pub(crate) fn open(server: &S3Server, more: &[(&str, &str)]) -> Store {
    let more = more.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Store::open_with(&"s3://bucket/a".parse().unwrap(), server.options().into_iter().chain(more)).unwrap()
}

pub(crate) fn error(code: &str) -> String {
    format!("<Error><Code>{code}</Code></Error>")
}

/// Returns whether a retry may help, and whether a write may have happened.
async fn judge(status: u16) -> (bool, bool) {
    let server = responding(move |_| Some((status, error("SomeCode"))));
    let error = open(&server, &[]).put("a", Bytes::from_static(b"x")).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("cannot write a in s3://bucket/a"), "{text}");
    assert!(status >= 500 && status != 501 || text.contains("SomeCode") || text.contains("check"), "{text}");
    (error.retry_may_help(), error.may_have_happened())
}

#[tokio::test]
async fn each_answer_of_a_store_is_tried_again_only_if_that_may_help() {
    for (status, retry_may_help, may_have_happened) in [
        // The store does not support the operation.
        (405, false, false),
        (501, false, false),
        // An administrator must first correct a setting, the policy or the bucket.
        (301, true, false),
        (400, true, false),
        (401, true, false),
        (403, true, false),
        (404, true, false),
        (413, true, false),
        // The error may be temporary.
        (409, true, true),
        (429, true, true),
        (500, true, true),
        (503, true, true),
    ] {
        assert_eq!(judge(status).await, (retry_may_help, may_have_happened), "{status}");
    }
}

#[tokio::test]
async fn a_store_that_refuses_the_condition_is_refused() {
    for status in [400, 403, 501] {
        let server = responding(move |request| match request.header("if-none-match") {
            "*" => Some((status, error("NotImplemented"))),
            _ => None,
        });
        let error = probe(&open(&server, &[]), 5).await.unwrap_err();
        assert!(
            matches!(error, ProbeError::NotHonoured { .. }) && !error.retry_may_help(),
            "{status}: {error}"
        );
        assert!(error.to_string().contains("If-None-Match"), "{error}");
    }
}

#[tokio::test]
async fn a_store_that_refuses_everything_is_not_called_broken() {
    let server = responding(|_| Some((403, error("AccessDenied"))));
    let error = probe(&open(&server, &[]), 5).await.unwrap_err();
    assert!(
        matches!(error, ProbeError::Store(StoreError::Refused { .. })) && error.retry_may_help(),
        "{error}"
    );
}

#[tokio::test]
async fn an_upload_that_is_read_slowly_succeeds_however_long_it_takes() {
    let behaviour = Behaviour { read_bytes_per_second: Some(6 << 20), ..Behaviour::default() };
    let server = S3Server::start_with(&["bucket"], behaviour).unwrap();
    let store = open(&server, &[("AWS_READ_TIMEOUT", "300ms")]);
    let bytes = Bytes::from(vec![7; 12 << 20]);
    let started = Instant::now();
    store.put("raw/1", bytes.clone()).await.unwrap();
    assert!(started.elapsed() > Duration::from_secs(1), "the server read it in {:?}", started.elapsed());
    assert_eq!(server.requests().len(), 1, "the first attempt succeeds");
    assert_eq!(store.get("raw/1").await.unwrap(), bytes);
}
