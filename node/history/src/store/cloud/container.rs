//! Credentials from an agent beside a container: EKS Pod Identity, and others with the same protocol.
//!
//! `object_store` can request them, too, but panics if the file with the token ends in a newline.

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Cache lifetime of credentials. The agent renews credentials long before they expire.
const KEEP: Duration = Duration::from_secs(60);
/// Timeout of a request to the agent, which runs on the same machine.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum AgentToken {
    None,
    Text(String),
    /// File with the token. Its content changes while the process runs.
    File(PathBuf),
}

pub(super) struct ContainerCredentials {
    url: String,
    token: AgentToken,
    kept: Mutex<Option<(Arc<AwsCredential>, Instant)>>,
}

/// Agent that returns no credentials.
#[derive(Debug, thiserror::Error)]
enum AgentError {
    #[error("cannot read the token in {}: {source}", file.display())]
    File { file: PathBuf, source: std::io::Error },
    #[error("the token for {0} has an invalid character")]
    Token(String),
    #[error("{url} returned no credentials: {source}")]
    Request { url: String, source: reqwest::Error },
    #[error("{url} responded without {field}")]
    Answer { url: String, field: &'static str },
}

impl ContainerCredentials {
    pub(super) fn new(url: String, token: AgentToken) -> Self {
        Self { url, token, kept: Mutex::default() }
    }

    async fn ask(&self) -> Result<AwsCredential, AgentError> {
        let error = |source| AgentError::Request { url: self.url.clone(), source };
        let client = reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build().map_err(error)?;
        let mut request = client.get(&self.url);
        if let Some(token) = self.token()? {
            request = request.header(AUTHORIZATION, token);
        }
        let answer = request.send().await.and_then(reqwest::Response::error_for_status).map_err(error)?;
        let answer: serde_json::Value = answer.json().await.map_err(error)?;
        let field = |field: &'static str| {
            let text = answer[field].as_str().map(|text| text.trim().to_owned());
            text.ok_or_else(|| AgentError::Answer { url: self.url.clone(), field })
        };
        Ok(AwsCredential {
            key_id: field("AccessKeyId")?,
            secret_key: field("SecretAccessKey")?,
            token: Some(field("Token")?),
        })
    }

    fn token(&self) -> Result<Option<HeaderValue>, AgentError> {
        let text = match &self.token {
            AgentToken::None => return Ok(None),
            AgentToken::Text(text) => text.clone(),
            AgentToken::File(file) => std::fs::read_to_string(file)
                .map_err(|source| AgentError::File { file: file.clone(), source })?,
        };
        let token = HeaderValue::from_str(text.trim());
        token.map(Some).map_err(|_| AgentError::Token(self.url.clone()))
    }
}

impl fmt::Debug for ContainerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerCredentials").field("url", &self.url).finish_non_exhaustive()
    }
}

#[async_trait]
impl CredentialProvider for ContainerCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut kept = self.kept.lock().await;
        if let Some((credential, _)) = kept.as_ref().filter(|(_, at)| at.elapsed() < KEEP) {
            return Ok(Arc::clone(credential));
        }
        match self.ask().await {
            Ok(credential) => {
                let credential = Arc::new(credential);
                *kept = Some((Arc::clone(&credential), Instant::now()));
                Ok(credential)
            }
            Err(error) => match kept.as_ref() {
                // The store reports expired credentials.
                Some((credential, _)) => {
                    tracing::warn!(%error, "cannot renew credentials");
                    Ok(Arc::clone(credential))
                }
                None => Err(object_store::Error::Generic { store: "credentials", source: Box::new(error) }),
            },
        }
    }
}
