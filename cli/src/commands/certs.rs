//! `tidemark certs`: creates a CA and certificates for members.
//!
//! An existing CA works as well: a member needs a certificate for the name `tidemark-member`, valid for servers and clients.

use crate::output;
use anyhow::Context as _;
use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use std::path::{Path, PathBuf};
use tidemark_server::net::tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, MEMBER_NAME};
use time::{Duration, OffsetDateTime};

const CA_KEY_FILE: &str = "ca.key";
/// Validity of a CA in days.
const CA_DAYS: i64 = 3_650;
const DEFAULT_DAYS: u32 = 365;

/// Options of `tidemark certs`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark certs --out certs --name localhost --name 127.0.0.1
  tidemark certs --out certs-b --ca certs --name node-b.example --days 90

Creates ca.crt and ca.key if they do not exist, and tls.crt and tls.key. Keep ca.key away from the members: its owner can sign more \
certificates.")]
pub(crate) struct CertsOptions {
    /// Output folder
    #[arg(long, value_name = "DIR")]
    out: PathBuf,

    /// Folder with ca.crt and ca.key [default: that of --out]
    #[arg(long, value_name = "DIR")]
    ca: Option<PathBuf>,

    /// Host name or IP address for the certificate, beside tidemark-member; repeat for several
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,

    /// Certificate for an edge or a proxy: it does not authenticate a cluster member
    #[arg(long)]
    no_member: bool,

    /// Validity in days
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3650), default_value_t = DEFAULT_DAYS)]
    days: u32,
}

impl CertsOptions {
    /// Returns the options for a member's certificate with the default validity.
    pub(crate) fn for_member(out: PathBuf, ca: PathBuf, names: Vec<String>) -> Self {
        Self { out, ca: Some(ca), name: names, no_member: false, days: DEFAULT_DAYS }
    }
}

pub(crate) fn run(options: &CertsOptions) -> anyhow::Result<()> {
    Ok(output::print(&format!("{}\n", create(options)?))?)
}

/// Creates the missing CA, a key and a certificate, and returns a line that reports it.
pub(crate) fn create(options: &CertsOptions) -> anyhow::Result<String> {
    let ca_folder = options.ca.as_ref().unwrap_or(&options.out);
    let now = OffsetDateTime::now_utc();
    std::fs::create_dir_all(&options.out)
        .with_context(|| format!("cannot create {}", options.out.display()))?;
    let (issuer, certificate, made) = ca(ca_folder, now)?;
    if ca_folder != &options.out {
        write(&options.out.join(CA_FILE), &certificate, false)?;
    }
    let key = KeyPair::generate().context("cannot generate a key")?;
    let names = options.name.iter().cloned().chain((!options.no_member).then(|| MEMBER_NAME.to_owned()));
    let mut params = CertificateParams::new(names.collect::<Vec<_>>())
        .context("a name is not a host name or IP address")?;
    params.distinguished_name = named("tidemark member");
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    if !options.no_member {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
    }
    (params.not_before, params.not_after) =
        (now - Duration::hours(1), now + Duration::days(options.days.into()));
    let signed = params.signed_by(&key, &issuer).context("cannot sign")?;
    write(&options.out.join(CERTIFICATE_FILE), &signed.pem(), false)?;
    write(&options.out.join(KEY_FILE), &key.serialize_pem(), true)?;
    let ca_made = if made { " and the CA" } else { "" };
    Ok(format!(
        "created a certificate{ca_made} in {}, valid for {} days",
        options.out.display(),
        options.days
    ))
}

/// Returns the CA, its certificate in PEM, and if it was created now.
fn ca(folder: &Path, now: OffsetDateTime) -> anyhow::Result<(Issuer<'static, KeyPair>, String, bool)> {
    let certificate = folder.join(CA_FILE);
    let key = folder.join(CA_KEY_FILE);
    if certificate.exists() || key.exists() {
        let read_pem = |file: &Path| {
            std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
        };
        let certificate = read_pem(&certificate)?;
        let key = read_pem(&key)?;
        let key = KeyPair::from_pem(&key).context("ca.key is not a private key")?;
        let issuer = Issuer::from_ca_cert_pem(&certificate, key).context("ca.crt is not a CA certificate")?;
        return Ok((issuer, certificate, false));
    }
    std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = named("tidemark CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    (params.not_before, params.not_after) = (now - Duration::hours(1), now + Duration::days(CA_DAYS));
    let pair = KeyPair::generate().context("cannot generate a key")?;
    let signed = params.self_signed(&pair).context("cannot sign")?.pem();
    write(&certificate, &signed, false)?;
    write(&key, &pair.serialize_pem(), true)?;
    Ok((Issuer::new(params, pair), signed, true))
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// Replaces a file atomically, so that concurrent readers see the old or the new content.
pub(crate) fn write(file: &Path, text: &str, is_secret: bool) -> anyhow::Result<()> {
    use std::io::Write as _;
    let beside = file.with_extension("new");
    let mut options = std::fs::OpenOptions::new();
    options.create(true).truncate(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_secret { 0o600 } else { 0o644 });
    let written = options.open(&beside).and_then(|mut open| {
        open.write_all(text.as_bytes())?;
        open.sync_all()?;
        std::fs::rename(&beside, file)
    });
    written.with_context(|| format!("cannot write {}", file.display()))
}
