//! Shutdown of server commands.

use anyhow::Context as _;
use std::future::Future;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Exit code that shells report for a program ended by Ctrl-C.
const INTERRUPTED: i32 = 130;

/// Returns a token that the first SIGTERM or Ctrl-C cancels. After that, Ctrl-C ends the process at once.
///
/// # Errors
/// If the system does not allow signal handlers.
pub(crate) fn on_signal() -> anyhow::Result<CancellationToken> {
    let catch = |kind| signal(kind).context("cannot catch signals");
    let mut terminate = catch(SignalKind::terminate())?;
    let mut interrupt = catch(SignalKind::interrupt())?;
    let shutdown = CancellationToken::new();
    let token = shutdown.clone();
    tokio::spawn(async move {
        tokio::select! {
            () = next(&mut terminate) => {}
            () = next(&mut interrupt) => {}
        }
        tracing::info!("stopping; Ctrl-C ends at once");
        token.cancel();
        next(&mut interrupt).await;
        std::process::exit(INTERRUPTED);
    });
    Ok(shutdown)
}

async fn next(signal: &mut Signal) {
    if signal.recv().await.is_none() {
        std::future::pending::<()>().await;
    }
}

/// Waits for a server to stop. If it stops before `shutdown`, all others are stopped as well.
///
/// # Errors
/// If the server stopped before `shutdown`.
pub(crate) async fn served(
    what: &str,
    stopped: impl Future<Output = ()>,
    shutdown: &CancellationToken,
) -> anyhow::Result<()> {
    stopped.await;
    if shutdown.is_cancelled() {
        return Ok(());
    }
    shutdown.cancel();
    anyhow::bail!("{what} stopped by itself; its log may have the reason")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_that_stops_by_itself_is_an_error_and_stops_the_others() {
        let shutdown = CancellationToken::new();
        assert!(served("the node", async {}, &shutdown).await.is_err());
        assert!(shutdown.is_cancelled());
        assert!(served("the coordinator", async {}, &shutdown).await.is_ok());
    }
}
