//! `tidemark make-secrets`: creates all secrets of a cluster at once.
//!
//! Existing files are kept, so a second run changes nothing and completes an interrupted one.

use crate::commands::certs::{self, CertsOptions};
use crate::commands::token;
use crate::output;
use crate::process::random;
use anyhow::Context as _;
use clap::Args;
use std::fs;
use std::path::{Path, PathBuf};
use tidemark_server::access::token::Scope;
use tidemark_server::net::tls::{CA_FILE, KEY_FILE};

/// Files in `clients`, with the scopes of their tokens. `tidemark doctor` needs both scopes of the first.
const TOKENS: [(&str, &[Scope]); 3] =
    [("admin", &[Scope::Admin, Scope::Query]), ("query", &[Scope::Query]), ("ingest", &[Scope::Ingest])];

/// Options of `tidemark make-secrets`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  tidemark make-secrets secrets node1 node2 node3 localhost 127.0.0.1

The folder gets:
  ca/       the cluster's CA, with its key: keep it away from the members
  tls/      ca.crt, tls.crt and tls.key, for --tls
  tokens/   the file tokens, with hashes of the tokens, for --tokens
  clients/  the tokens admin, query and ingest for all sites, and ca.crt
  cluster/  the gossip key: as plain text in key, and for --config in key.toml

Existing files are kept. To create a file again, delete it first.")]
pub(crate) struct SecretsOptions {
    /// Output folder
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// Host names and IP addresses at which clients reach the members
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

/// Creates the missing secrets.
pub(crate) fn run(options: &SecretsOptions) -> anyhow::Result<()> {
    let folder = &options.folder;
    for name in ["ca", "tls", "tokens", "clients", "cluster"] {
        create_private_folder(&folder.join(name))?;
    }
    make_certificates(folder, &options.names)?;
    for (name, scopes) in TOKENS {
        let file = folder.join("clients").join(name);
        if !file.exists() {
            let label = format!("{name}, made at setup");
            let secret = token::make_for_all_sites(&folder.join("tokens/tokens"), scopes, label)?;
            certs::write(&file, &format!("{}\n", secret.text()), true)?;
        }
    }
    make_gossip_key(&folder.join("cluster"))?;
    output::note(&format!("secrets are in {}", folder.display()));
    Ok(())
}

fn create_private_folder(folder: &Path) -> anyhow::Result<()> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(folder).with_context(|| format!("cannot create {}", folder.display()))
}

fn make_certificates(folder: &Path, names: &[String]) -> anyhow::Result<()> {
    let tls = folder.join("tls");
    let is_new = !tls.join(KEY_FILE).exists();
    if is_new {
        let options = CertsOptions::for_member(tls.clone(), folder.join("ca"), names.to_vec());
        output::note(&certs::create(&options)?);
    }
    let for_clients = folder.join("clients").join(CA_FILE);
    if is_new || !for_clients.exists() {
        certs::write(&for_clients, &read(&tls.join(CA_FILE))?, false)?;
    }
    Ok(())
}

fn make_gossip_key(folder: &Path) -> anyhow::Result<()> {
    let plain = folder.join("key");
    let is_new = !plain.exists();
    if is_new {
        let key = random::bytes::<32>()?.map(|byte| format!("{byte:02x}")).concat();
        certs::write(&plain, &key, true)?;
    }
    let settings = folder.join("key.toml");
    if is_new || !settings.exists() {
        let key = toml::Value::String(read(&plain)?);
        certs::write(&settings, &format!("cluster_key = {key}\n"), true)?;
    }
    Ok(())
}

fn read(file: &Path) -> anyhow::Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}
