//! Reads the expiry of a member's certificate from a TLS handshake.

use futures::future::join_all;
use std::time::Duration;
use tidemark_client::ClientTls;
use tidemark_model::data::time::EventTime;
use tidemark_server::net::tls::certificate_end;
use tokio::net::TcpStream;

/// Certificate that a member presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberCertificate {
    pub(super) subject: String,
    pub(super) not_after: EventTime,
}

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the certificates of members, given as name and `host:port`. Members that do not answer, or present an untrusted certificate, are
/// left out: another check reports that they are unreachable.
pub(super) async fn certificates(members: Vec<(String, String)>, tls: &ClientTls) -> Vec<MemberCertificate> {
    let asked = members.into_iter().map(async |(name, address)| {
        tokio::time::timeout(TIMEOUT, certificate(name, &address, tls)).await.ok().flatten()
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn certificate(name: String, address: &str, tls: &ClientTls) -> Option<MemberCertificate> {
    let (host, _) = address.rsplit_once(':')?;
    let stream = TcpStream::connect(address).await.ok()?;
    let stream = tls.connect(host, stream).await.ok()?;
    let shown = stream.get_ref().1.peer_certificates()?.first()?;
    Some(MemberCertificate { subject: name, not_after: certificate_end(shown)? })
}
