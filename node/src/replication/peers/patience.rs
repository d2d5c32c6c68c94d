//! Time for which a node waits for an owner.
//!
//! A busy owner goes on counting after a timeout, and the sender's retry would only add to its work. So it gets more time than a silent one.

use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// Returns the time limit for an owner that is known to run. With the defaults it ends before a client sends its block again.
pub(crate) fn busy_timeout(silence: Duration) -> Duration {
    silence.saturating_mul(3)
}

/// Waits for a reply. Returns `None` once no probe has succeeded for `silence`, or after [`busy_timeout`].
pub(super) async fn wait_while_alive<T, P: Future<Output = bool>>(
    reply: impl Future<Output = T>,
    probe: impl Fn() -> P,
    silence: Duration,
) -> Option<T> {
    let until_silent = async {
        loop {
            let deadline = Instant::now() + silence;
            sleep(silence / 3).await;
            if !timeout_at(deadline, probe()).await.unwrap_or(false) {
                // A node that stops refuses the probe, and may still reply.
                sleep_until(deadline).await;
                return;
            }
        }
    };
    tokio::select! {
        biased;
        reply = reply => Some(reply),
        _ = timeout(busy_timeout(silence), until_silent) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_busy_owner_gets_more_time_than_a_paused_one() {
        for (needs, paused_at, expected) in
            [(8, 99, (true, 8)), (10, 99, (false, 9)), (11, 0, (false, 3)), (11, 5, (false, 7))]
        {
            let start = Instant::now();
            let probe = || async move {
                start.elapsed() < paused_at * SECOND || std::future::pending::<bool>().await
            };
            let reply = wait_while_alive(sleep(needs * SECOND), probe, 3 * SECOND).await;
            assert_eq!((reply.is_some(), start.elapsed().as_secs()), expected);
        }
    }
}
