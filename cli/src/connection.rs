//! Options for connections to a cluster, shared by all commands that send requests.

use crate::failure::UsageError;
use crate::settings::values;
use anyhow::Context as _;
use clap::Args;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use tidemark_client::{ClientTls, Credential, Dialer};
use tidemark_server::settings::Flag;

pub(crate) const DEFAULT_NODE: &str = "http://127.0.0.1:7100";
pub(crate) const DEFAULT_COORDINATOR: &str = "http://127.0.0.1:8100";

/// Environment variable with a token. There is no flag for it, because other users of the machine can see flags.
const TOKEN: &str = "TIDEMARK_TOKEN";

/// Node that a command connects to.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodeOptions {
    /// Node to connect to, as URL or host:port
    #[arg(
        long = "node",
        value_name = "URL",
        value_parser = values::server,
        default_value = DEFAULT_NODE,
        env = "TIDEMARK_TO"
    )]
    pub(crate) address: String,

    #[command(flatten)]
    pub(crate) connection: ConnectionOptions,
}

/// Nodes that a command sends events to.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodesOption {
    /// Nodes to send to, separated by commas; one node of a cluster is enough
    #[arg(
        long = "node",
        value_name = "URL",
        value_parser = values::server,
        value_delimiter = ',',
        default_value = DEFAULT_NODE,
        env = "TIDEMARK_TO"
    )]
    pub(crate) addresses: Vec<String>,
}

/// Coordinator that a command queries.
#[derive(Clone, Debug, Args)]
pub(crate) struct CoordinatorOption {
    /// Coordinator to connect to, as URL or host:port
    #[arg(long, value_name = "URL", value_parser = values::server, default_value = DEFAULT_COORDINATOR, env = "TIDEMARK_AT")]
    pub(crate) at: String,
}

/// Coordinators that a command queries, such as one of each region.
#[derive(Clone, Debug, Args)]
pub(crate) struct CoordinatorsOption {
    /// Coordinators to connect to, separated by commas; the first one that answers is used
    #[arg(
        long,
        value_name = "URL",
        value_parser = values::server,
        value_delimiter = ',',
        default_value = DEFAULT_COORDINATOR,
        env = "TIDEMARK_AT"
    )]
    pub(crate) at: Vec<String>,
}

tidemark_server::settings! {
    /// Certificate authority and token for connections.
    #[derive(Clone, Debug)]
    pub(crate) struct ConnectionOptions {
        /// CA certificate of the cluster, for https:// addresses [default: the CAs of the system]
        ca: Option<PathBuf>
            => Flag::path("FILE").optional().with(|arg| arg.env("TIDEMARK_CA")).example("/etc/tidemark/tls/ca.crt").under("Access"),

        /// File with a token [default: the token in TIDEMARK_TOKEN, if set]
        token_file: Option<PathBuf>
            => Flag::path("FILE").optional().with(|arg| arg.env("TIDEMARK_TOKEN_FILE")).example("/etc/tidemark/token").under("Access"),
    }
}

impl ConnectionOptions {
    /// Returns the settings for connections to these addresses.
    ///
    /// # Errors
    /// If a file cannot be used, or a token would be sent unencrypted over a network.
    pub(crate) fn dial<'a>(&self, addresses: impl IntoIterator<Item = &'a String>) -> anyhow::Result<Dialer> {
        self.dial_as(addresses, self.credential()?)
    }

    /// Returns the settings for connections to another cluster. It never gets the token of this one.
    ///
    /// # Errors
    /// Same as [`dial`](Self::dial).
    pub(crate) fn dial_other(&self, address: &String, token_file: Option<&Path>) -> anyhow::Result<Dialer> {
        self.dial_as([address], token_file.map(read_token).transpose()?)
    }

    fn dial_as<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a String>,
        credential: Option<Credential>,
    ) -> anyhow::Result<Dialer> {
        let (secured, plain): (Vec<&String>, Vec<&String>) =
            addresses.into_iter().partition(|address| address.starts_with("https://"));
        if let Some(open) = plain.iter().find(|address| credential.is_some() && !is_local(address)) {
            let why = format!("{open} is not encrypted, so the token could be read on the way: use https://");
            return Err(UsageError::new(why).into());
        }
        let tls = match (&self.ca, secured.is_empty()) {
            (_, true) => None,
            (Some(file), false) => Some(ClientTls::with_ca_file(file)?),
            (None, false) => Some(ClientTls::with_system_roots()?),
        };
        Ok(Dialer { tls, credential })
    }

    /// Returns the CA certificates in PEM and the token for HTTP requests to an address.
    ///
    /// # Errors
    /// Same as [`dial`](Self::dial).
    pub(crate) fn http(&self, address: &String) -> anyhow::Result<(Option<Vec<u8>>, Option<Credential>)> {
        let Dialer { credential, .. } = self.dial([address])?;
        let ca = self.ca.as_ref().filter(|_| address.starts_with("https://"));
        let ca = ca.map(|file| {
            std::fs::read(file).with_context(|| format!("cannot read the CA in {}", file.display()))
        });
        Ok((ca.transpose()?, credential))
    }

    fn credential(&self) -> anyhow::Result<Option<Credential>> {
        match &self.token_file {
            Some(file) => read_token(file).map(Some),
            None => {
                let text = std::env::var(TOKEN).ok().filter(|text| !text.trim().is_empty());
                text.map(|text| parse_token(&text)).transpose()
            }
        }
    }
}

fn read_token(file: &Path) -> anyhow::Result<Credential> {
    let text = std::fs::read_to_string(file);
    parse_token(&text.with_context(|| format!("cannot read the token in {}", file.display()))?)
}

fn parse_token(text: &str) -> anyhow::Result<Credential> {
    Ok(Credential::token(text).ok_or_else(|| UsageError::new("the token has invalid characters"))?)
}

pub(crate) fn is_local(address: &str) -> bool {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or_default();
    let host = host.rsplit_once(':').map_or(host, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_does_not_leave_the_machine_unencrypted() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        std::fs::write(&file, "tmk_x\n").unwrap();
        let reach = ConnectionOptions { ca: None, token_file: Some(file.clone()) };
        for local in ["http://127.0.0.1:7100", "http://localhost:1", "http://[::1]:7100"] {
            assert!(reach.dial(&[local.to_owned()]).unwrap().credential.is_some(), "{local}");
        }
        for away in ["http://10.0.0.1:7100", "http://localhost.example:1", "http://node:7100"] {
            assert!(reach.dial(&[away.to_owned()]).unwrap_err().to_string().contains("https://"), "{away}");
        }
        let local = "http://127.0.0.1:7100".to_owned();
        assert!(
            reach.dial_other(&local, None).unwrap().credential.is_none(),
            "another cluster gets no token"
        );
        assert!(reach.dial_other(&local, Some(&file)).unwrap().credential.is_some());
    }
}
