//! `tidemark owner`: a link for an owner of all sites.
//!
//! Access to the store is the only proof that it needs. So it also helps if the last owner is locked out.

use crate::output;
use crate::process::listen::local_address;
use crate::process::random;
use crate::settings::ConfigFileOption;
use crate::settings::alerts::PublicAddress;
use crate::settings::history::StoreSettings;
use clap::Args;
use reqwest::Url;
use std::net::SocketAddr;
use tidemark_coordinator::CoordinatorConfig;
use tidemark_history::settings;
use tidemark_model::data::time::Clock as _;
use tidemark_model::owner::change::invite_owner;
use tidemark_node::clock::SystemClock;
use tidemark_server::access::token::{hash_secret, new_secret};

/// Options of `tidemark owner`.
#[derive(Clone, Debug, Args)]
pub(crate) struct OwnerOptions {
    #[command(flatten)]
    address: PublicAddress,

    /// Address of the coordinator, for a link without --public-url
    #[arg(long, value_name = "ADDRESS", default_value_t = CoordinatorConfig::default().http)]
    http: SocketAddr,

    #[command(flatten)]
    sources: ConfigFileOption,

    #[command(flatten)]
    store: StoreSettings,
}

pub(crate) async fn run(options: &OwnerOptions) -> anyhow::Result<()> {
    let local = format!("http://{}/", local_address(options.http)).parse()?;
    invite(&options.store, options.address.public_url.as_ref().unwrap_or(&local)).await
}

/// Stores an invitation, and prints its link.
pub(crate) async fn invite(location: &StoreSettings, dashboard: &Url) -> anyhow::Result<()> {
    let (store, ..) = super::open(location, None).await?;
    let secret = new_secret(random::bytes()?);
    let hash = hash_secret(&secret);
    let attempt = random::seed()?;
    let id = format!("{attempt:016x}");
    settings::change(&store, attempt, |version| invite_owner(version, &id, &hash, SystemClock.now())).await?;
    output::note("Open this link to become an owner of all sites. It works once, within seven days.");
    Ok(output::print(&format!("{dashboard}#join={secret}\n"))?)
}
