//! TLS between members, and between clients and members.
//!
//! The cluster's CA signs the certificates of members. They are valid for [`MEMBER_NAME`], beside the names of the host. Members
//! and clients trust such a certificate at any address, because addresses change and only the CA makes a member. They also trust
//! a certificate of the CA for the host's own name.

use crate::work;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, DnsName, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Name in the certificates of members.
pub const MEMBER_NAME: &str = "tidemark-member";
/// File with the certificates of the cluster's CA, in a folder with certificates.
pub const CA_FILE: &str = "ca.crt";
/// File with the certificate of this process, and those between it and the CA.
pub const CERTIFICATE_FILE: &str = "tls.crt";
/// File with its private key.
pub const KEY_FILE: &str = "tls.key";
/// Interval at which the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Protocols over TLS: HTTP/2, which gRPC needs, and HTTP/1.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Unusable certificates. Correct the files.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is missing, or is not PEM.
    #[error("cannot read {}: {message}", file.display())]
    File {
        /// Path of the file.
        file: PathBuf,
        /// Problem.
        message: String,
    },
    /// Certificate and key do not match, or cannot be used.
    #[error("cannot use the certificates in {}: {error}", folder.display())]
    Unusable {
        /// Folder with the certificates.
        folder: PathBuf,
        /// Problem.
        error: Error,
    },
    /// There are no trusted root certificates.
    #[error("no trusted certificate: {0}")]
    NoRoots(String),
}

/// Current certificates of a member. Clones share them.
#[derive(Clone, Debug)]
pub struct MemberTls(watch::Receiver<Arc<Loaded>>);

#[derive(Debug)]
struct Loaded {
    /// Contents of the files.
    files: [Vec<u8>; 3],
    ends: Option<EventTime>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl MemberTls {
    /// Reads a folder with certificates, and reloads it on changes until the value is dropped. New certificates apply to new
    /// connections. Unusable ones are ignored. Needs a runtime.
    ///
    /// # Errors
    /// If the files cannot be used now.
    pub fn open(folder: &Path) -> Result<Self, TlsError> {
        let (sender, receiver) = watch::channel(Arc::new(Loaded::read(folder)?));
        tokio::spawn(follow(folder.to_owned(), sender));
        Ok(Self(receiver))
    }

    /// Performs the handshake on an accepted connection. Also returns whether the peer is a member.
    ///
    /// # Errors
    /// If the handshake fails or takes too long.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(tokio_rustls::server::TlsStream<TcpStream>, bool)> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.0.borrow().server));
        let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
        let is_member =
            stream.get_ref().1.peer_certificates().is_some_and(|shown| shown.first().is_some_and(is_member));
        Ok((stream, is_member))
    }

    /// Returns the time at which other members stop accepting this one's certificate.
    pub fn certificate_ends(&self) -> Option<EventTime> {
        self.0.borrow().ends
    }

    /// Configuration for connections that this member opens.
    pub fn client(&self) -> ClientTls {
        ClientTls(Source::Member(self.clone()))
    }
}

/// Client side of TLS. Clones share it.
#[derive(Clone, Debug)]
pub struct ClientTls(Source);

#[derive(Clone, Debug)]
enum Source {
    Member(MemberTls),
    Fixed(Arc<ClientConfig>),
}

impl ClientTls {
    /// Trusts the CAs in this file.
    ///
    /// # Errors
    /// If the file contains none.
    pub fn with_ca_file(file: &Path) -> Result<Self, TlsError> {
        Self::with_roots(roots(file, &read(file)?)?)
    }

    /// Trusts the root certificates of the operating system.
    ///
    /// # Errors
    /// If there are none.
    pub fn with_system_roots() -> Result<Self, TlsError> {
        let native = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        if roots.add_parsable_certificates(native.certs).0 == 0 {
            return Err(TlsError::NoRoots("the system has none: name the cluster's CA with --ca".to_owned()));
        }
        Self::with_roots(roots)
    }

    /// Takes any certificate.
    pub(super) fn unverified() -> Option<Self> {
        let config = client_config(AnyCertificate(provider())).ok()?;
        Some(Self(Source::Fixed(Arc::new(config.with_no_client_auth()).with_protocols())))
    }

    fn with_roots(roots: RootCertStore) -> Result<Self, TlsError> {
        let verifier = MemberCertVerifier::new(roots).map_err(TlsError::NoRoots)?;
        let config = client_config(verifier).map_err(|error| TlsError::NoRoots(error.to_string()))?;
        Ok(Self(Source::Fixed(Arc::new(config.with_no_client_auth()).with_protocols())))
    }

    fn config(&self) -> Arc<ClientConfig> {
        match &self.0 {
            Source::Member(member) => Arc::clone(&member.0.borrow().client),
            Source::Fixed(config) => Arc::clone(config),
        }
    }

    /// Performs the handshake on a connection to `host`.
    ///
    /// # Errors
    /// If the handshake fails or takes too long.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        timeout(HANDSHAKE_TIMEOUT, TlsConnector::from(self.config()).connect(name, stream)).await?
    }
}

trait WithProtocols {
    fn with_protocols(self) -> Self;
}

impl WithProtocols for Arc<ClientConfig> {
    fn with_protocols(mut self) -> Self {
        // Our clients use only gRPC.
        Arc::make_mut(&mut self).alpn_protocols = vec![PROTOCOLS[0].to_vec()];
        self
    }
}

/// Polls the folder until all receivers are dropped.
async fn follow(folder: PathBuf, loaded: watch::Sender<Arc<Loaded>>) {
    let mut last_error: Option<String> = None;
    loop {
        tokio::select! {
            biased;
            () = loaded.closed() => return,
            () = sleep(POLL_INTERVAL) => {}
        }
        let current = Arc::clone(&loaded.borrow());
        let reading = folder.clone();
        match work::run(move || read_files(&reading)).await {
            Ok(files) if files == current.files => last_error = None,
            files => match files.and_then(|files| Loaded::of(&folder, files)) {
                Ok(fresh) => {
                    tracing::info!(folder = %folder.display(), "certificates reloaded");
                    loaded.send_replace(Arc::new(fresh));
                    last_error = None;
                }
                // Each error is logged once: the files may be half replaced, or stay unusable for long.
                Err(error) if last_error.as_ref() != Some(&error.to_string()) => {
                    tracing::warn!(%error, "cannot reload certificates: keeping the old ones");
                    last_error = Some(error.to_string());
                }
                Err(_) => {}
            },
        }
    }
}

fn read(file: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(file).map_err(|error| TlsError::File { file: file.to_owned(), message: error.to_string() })
}

fn read_files(folder: &Path) -> Result<[Vec<u8>; 3], TlsError> {
    let read_named = |name: &str| read(&folder.join(name));
    Ok([read_named(CA_FILE)?, read_named(CERTIFICATE_FILE)?, read_named(KEY_FILE)?])
}

fn certificates(file: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bad = |message: String| TlsError::File { file: file.to_owned(), message };
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match parsed.map_err(|error| bad(error.to_string()))? {
        certificates if certificates.is_empty() => Err(bad("contains no PEM certificate".to_owned())),
        certificates => Ok(certificates),
    }
}

fn roots(file: &Path, pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(file, pem)? {
        let bad = |error: Error| TlsError::File { file: file.to_owned(), message: error.to_string() };
        roots.add(certificate).map_err(bad)?;
    }
    Ok(roots)
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(crate::crypto::provider())
}

type WantsCertificate = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn client_config(verifier: impl ServerCertVerifier + 'static) -> Result<WantsCertificate, Error> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

impl Loaded {
    fn read(folder: &Path) -> Result<Self, TlsError> {
        Self::of(folder, read_files(folder)?)
    }

    fn of(folder: &Path, files: [Vec<u8>; 3]) -> Result<Self, TlsError> {
        let [ca, shown, key] = &files;
        let roots = roots(&folder.join(CA_FILE), ca)?;
        let shown = certificates(&folder.join(CERTIFICATE_FILE), shown)?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|error| TlsError::File { file: folder.join(KEY_FILE), message: error.to_string() })?;
        let unusable = |error| TlsError::Unusable { folder: folder.to_owned(), error };
        let other = |error: &dyn std::fmt::Display| unusable(Error::General(error.to_string()));
        // A client without a certificate is not a member, but may have a token.
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), provider())
            .allow_unauthenticated()
            .build()
            .map_err(|error| other(&error))?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(shown.clone(), key.clone_key())
            .map_err(unusable)?;
        server.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        let verifier = MemberCertVerifier::new(roots).map_err(|error| other(&error))?;
        let client = client_config(verifier).map_err(unusable)?;
        let ends = shown.iter().filter_map(certificate_end).min();
        let client = client.with_client_auth_cert(shown, key).map_err(unusable)?;
        Ok(Self { files, ends, server: Arc::new(server), client: Arc::new(client).with_protocols() })
    }
}

/// Returns the end of a certificate's validity.
pub fn certificate_end(certificate: &CertificateDer<'_>) -> Option<EventTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(EventTime::from_unix_ms(parsed.validity().not_after.timestamp().checked_mul(1_000)?))
}

/// Returns whether a certificate, which the CA has signed, is that of a member.
fn is_member(certificate: &CertificateDer<'_>) -> bool {
    let Ok(name) = DnsName::try_from(MEMBER_NAME) else { return false };
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(&ServerName::DnsName(name)).is_ok())
}

/// Verifies nothing. It serves callers that only need to get through the TLS of a port.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// Accepts certificates of members at any address, and others for the name of their host.
#[derive(Debug)]
struct MemberCertVerifier {
    web: Arc<WebPkiServerVerifier>,
    member: ServerName<'static>,
}

impl MemberCertVerifier {
    fn new(roots: RootCertStore) -> Result<Self, String> {
        let web = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        let member = DnsName::try_from(MEMBER_NAME).map_err(|error| error.to_string())?;
        Ok(Self {
            web: web.map_err(|error| error.to_string())?,
            member: ServerName::DnsName(member.to_owned()),
        })
    }
}

impl ServerCertVerifier for MemberCertVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.web.verify_server_cert(shown, between, host, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => self.web.verify_server_cert(shown, between, &self.member, ocsp, now),
            judged => judged,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.web.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.web.verify_tls13_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.web.supported_verify_schemes()
    }
}
