//! Random numbers of the operating system.

use anyhow::Context as _;
use tidemark_model::data::blocks::block::ProducerId;

/// Returns random bytes.
///
/// # Errors
/// If the system has no random numbers.
pub(crate) fn bytes<const COUNT: usize>() -> anyhow::Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    getrandom::fill(&mut bytes).context("cannot get random numbers from the operating system")?;
    Ok(bytes)
}

/// Returns a random seed.
///
/// # Errors
/// If the system has no random numbers.
pub(crate) fn seed() -> anyhow::Result<u64> {
    Ok(u64::from_be_bytes(bytes()?))
}

/// Returns a new producer id: 128 random bits.
///
/// # Errors
/// If the system has no random numbers.
pub(crate) fn producer_id() -> anyhow::Result<ProducerId> {
    Ok(ProducerId::from_u128(u128::from_be_bytes(bytes()?)))
}
