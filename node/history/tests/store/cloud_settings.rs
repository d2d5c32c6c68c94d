//! Settings of cloud stores: values with a newline, invalid values, and sources of credentials.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use bytes::Bytes;
use std::sync::Arc;
use tidemark_history::store::Store;
use tidemark_history::store::probe::probe;
use tidemark_history::store::s3_server::{Behaviour, S3Server};

#[tokio::test]
async fn values_with_a_line_end_are_used_without_it() {
    let server = S3Server::start(&["bucket"]).unwrap();
    let with_ends = server.options().into_iter().map(|(name, value)| (name, format!("{value}\n")));
    let more = [("AWS_REGION", "eu-central-1\n"), ("AWS_SESSION_TOKEN", "token\r\n")];
    let more = more.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let store = Store::open_with(&"s3://bucket".parse().unwrap(), with_ends.chain(more)).unwrap();
    store.put("a", Bytes::from_static(b"x")).await.unwrap();
    let request = &server.requests()[0];
    assert_eq!(request.header("x-amz-security-token"), "token");
    assert!(request.header("authorization").contains("/eu-central-1/s3/"), "{request:?}");
}

/// Response of an agent that gives credentials to containers.
const AGENT_KEYS: &str =
    r#"{"AccessKeyId": "POD", "SecretAccessKey": "s", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}"#;

#[tokio::test]
async fn the_token_of_a_containers_agent_may_end_in_a_line_end() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "agent-token\n").unwrap();
    let behaviour =
        Behaviour { respond: Some(Arc::new(|_| Some((200, AGENT_KEYS.to_owned())))), ..Behaviour::default() };
    let agent = S3Server::start_with(&[], behaviour).unwrap();
    let server = S3Server::start(&["bucket"]).unwrap();
    let options = [
        ("AWS_ENDPOINT_URL", server.url()),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{}/v1/credentials", agent.url())),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", format!("{}\n", token.display())),
    ];
    let options = options.map(|(name, value)| (name.to_owned(), value));
    let store = Store::open_with(&"s3://bucket".parse().unwrap(), options).unwrap();
    for _ in 0..2 {
        store.put("a", Bytes::from_static(b"x")).await.unwrap();
    }
    let asked = agent.requests();
    assert_eq!((asked.len(), asked[0].header("authorization")), (1, "agent-token"));
    let request = &server.requests()[0];
    assert!(request.header("authorization").contains("Credential=POD/"), "{request:?}");
}

/// Tests each setting of S3 with values that are invalid, or that no request can carry.
#[tokio::test]
async fn no_value_of_a_setting_panics() {
    let names = [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
        "AWS_REGION",
        "AWS_DEFAULT_REGION",
        "AWS_ENDPOINT",
        "AWS_ENDPOINT_URL",
        "AWS_ENDPOINT_URL_S3",
        "AWS_CHECKSUM_ALGORITHM",
        "AWS_CONDITIONAL_PUT",
        "AWS_SSE_KMS_KEY_ID",
        "AWS_SERVER_SIDE_ENCRYPTION",
        "AWS_USER_AGENT",
        "AWS_PROXY_URL",
        "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
        "AWS_READ_TIMEOUT",
    ];
    let server = S3Server::start(&["bucket"]).unwrap();
    for name in names {
        for value in ["a\nb", "\u{fc}", "a b", "://", "\u{7f}", "http://127.0.0.1:1/\u{1}"] {
            let options = server.options().into_iter().filter(|(other, _)| other != name);
            let options = options.chain([(name.to_owned(), value.to_owned())]);
            match Store::open_with(&"s3://bucket".parse().unwrap(), options) {
                Ok(store) => _ = store.put("a", Bytes::from_static(b"x")).await,
                Err(error) => assert!(!error.to_string().is_empty()),
            }
        }
    }
}

#[tokio::test]
async fn the_keys_of_a_profile_are_used_where_the_environment_has_none() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let keys = "[work]\naws_access_key_id = WORK\naws_secret_access_key = s\nregion = eu-west-3\n";
    std::fs::write(home.path().join(".aws/credentials"), keys).unwrap();
    let server = S3Server::start(&["bucket"]).unwrap();
    let url = server.url();
    let open = |profile: &str| {
        let options = [
            ("HOME", home.path().to_str().unwrap()),
            ("AWS_PROFILE", profile),
            ("AWS_ENDPOINT_URL", url.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Store::open_with(&"s3://bucket".parse().unwrap(), options)
    };
    open("work").unwrap().put("a", Bytes::from_static(b"x")).await.unwrap();
    let request = &server.requests()[0];
    let signed = request.header("authorization");
    assert!(signed.contains("Credential=WORK/") && signed.contains("/eu-west-3/"), "{signed}");
    let error = open("other").unwrap_err().to_string();
    assert!(error.contains("AWS_PROFILE names the profile \"other\""), "{error}");
}

#[tokio::test]
async fn stores_of_google_and_azure_create_an_object_once() {
    let google = [("GOOGLE_BASE_URL", ""), ("GOOGLE_ALLOW_HTTP", "true"), ("GOOGLE_SKIP_SIGNATURE", "true")];
    let azure = [
        ("AZURE_ENDPOINT", ""),
        ("AZURE_ALLOW_HTTP", "true"),
        ("AZURE_SKIP_SIGNATURE", "true"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
    ];
    for (location, condition, other, options) in [
        ("gs://bucket/a", ("x-goog-if-generation-match", "0"), "if-none-match", &google[..]),
        ("az://container/a", ("if-none-match", "*"), "x-goog-if-generation-match", &azure[..]),
    ] {
        let server = S3Server::start(&["bucket", "container"]).unwrap();
        // The option without a value is the address of the server.
        let address = |value: &str| if value.is_empty() { server.url() } else { value.to_owned() };
        let options = options.iter().map(|(name, value)| ((*name).to_owned(), address(value)));
        let store = Store::open_with(&location.parse().unwrap(), options).unwrap();
        probe(&store, 7).await.unwrap();
        let requests = server.requests();
        let is_creation = |header: &str| requests.iter().any(|request| !request.header(header).is_empty());
        assert!(requests.iter().any(|request| request.header(condition.0) == condition.1), "{location}");
        assert!(!is_creation(other), "{location} uses the condition of another store");
    }
}
