//! Clusters that are reachable beyond loopback, with the required certificates and tokens.
//!
//! A member's address determines whether it is secured: on loopback it is not.

use crate::clusters::processes::program;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use tidemark_client::{ClientTls, Credential, Dialer};

/// Networks of [`Net`](crate::faults::netns::Net) and [`FaultyLinks`](crate::faults::netns::wire::FaultyLinks), and the last numbers of their addresses.
const NETWORKS: [&str; 2] = ["10.77.0", "10.78.0"];
const HOSTS: std::ops::RangeInclusive<u8> = 1..=40;

/// Certificates and a token.
#[derive(Debug)]
pub struct Secured {
    folder: tempfile::TempDir,
    token: String,
}

/// Certificates and token of this test program.
pub static SECURED: LazyLock<Secured> = LazyLock::new(|| {
    let names = NETWORKS.iter().flat_map(|network| HOSTS.map(move |host| format!("{network}.{host}")));
    let names: Vec<String> = names.chain(["127.0.0.1".to_owned(), "localhost".to_owned()]).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let secured = Secured::with_certificates(&names);
    secured.with_token()
});

/// Returns true if a member at this address is secured.
pub fn is_secured(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| !address.ip().is_loopback())
}

/// Returns the URL of a member at `host:port`.
pub fn url(address: &str) -> String {
    format!("{}://{address}", if is_secured(address) { "https" } else { "http" })
}

/// Returns the connection settings for a member at `host:port`.
pub fn dial(address: &str) -> Dialer {
    if is_secured(address) { SECURED.dial() } else { Dialer::default() }
}

fn run(arguments: &[&str]) -> String {
    let ran = Command::new(program()).args(arguments).output().unwrap();
    assert!(ran.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).unwrap().trim().to_owned()
}

impl Secured {
    /// Creates a CA, and a member's certificate for these names, without a token.
    pub fn with_certificates(names: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let certs = folder.path().join("certs");
        let mut arguments = vec!["certs", "--out", certs.to_str().unwrap()];
        for name in names {
            arguments.extend(["--name", name]);
        }
        run(&arguments);
        Self { folder, token: String::new() }
    }

    /// Adds a token with all rights.
    #[must_use]
    pub fn with_token(self) -> Self {
        let token = self.make_token(&["--site", "*", "--scope", "ingest,query,admin"]);
        Self { token, ..self }
    }

    /// Creates another certificate of the same CA with these flags.
    pub fn renew(&self, flags: &[&str]) {
        run(&[&["certs", "--out", self.certs().to_str().unwrap()], flags].concat());
    }

    /// Creates a token with these flags, and returns it.
    pub fn make_token(&self, flags: &[&str]) -> String {
        run(&[&["token", "make", "--tokens", self.tokens().to_str().unwrap()], flags].concat())
    }

    /// Returns the folder with certificates.
    pub fn certs(&self) -> PathBuf {
        self.folder.path().join("certs")
    }

    /// Returns the path of the CA's certificate.
    pub fn ca(&self) -> PathBuf {
        self.certs().join("ca.crt")
    }

    /// Returns the path of the token file.
    pub fn tokens(&self) -> PathBuf {
        self.folder.path().join("tokens.toml")
    }

    /// Returns the temporary folder, for further files.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the token with all rights.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the flags of a member.
    pub fn flags(&self) -> Vec<String> {
        let path = |path: PathBuf| path.to_str().unwrap().to_owned();
        let flags = ["--tls", &path(self.certs()), "--tokens", &path(self.tokens())];
        let key = ["--cluster-key", "sixteen random characters"];
        flags.into_iter().chain(key).map(str::to_owned).collect()
    }

    /// Returns connection settings with the token that has all rights.
    pub fn dial(&self) -> Dialer {
        self.dial_with(Some(&self.token))
    }

    /// Returns connection settings with this token, or without one.
    pub fn dial_with(&self, token: Option<&str>) -> Dialer {
        let tls = ClientTls::with_ca_file(&self.ca()).unwrap();
        Dialer { tls: Some(tls), credential: token.map(|token| Credential::token(token).unwrap()) }
    }

    /// Returns an HTTP client that trusts the CA.
    pub fn http(&self) -> reqwest::Client {
        tidemark_server::crypto::install_provider();
        let ca = reqwest::Certificate::from_pem(&std::fs::read(self.ca()).unwrap()).unwrap();
        reqwest::Client::builder().no_proxy().tls_certs_only([ca]).build().unwrap()
    }
}
