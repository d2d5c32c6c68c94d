//! Sessions that have made requests to this coordinator.
//!
//! Their streams end when they expire or sign out. A session that is missing here is valid.

use crate::session::SessionId;
use std::collections::HashMap;
use tidemark_model::cluster::sign_outs::SignOuts;
use tidemark_model::data::time::EventTime;
use tokio_util::sync::CancellationToken;

/// Beyond it, the least recently used session is evicted. Its streams end, and open again.
const MAX_SESSIONS: usize = 20_000;

#[derive(Default)]
pub(crate) struct OpenSessions(HashMap<SessionId, OpenSession>);

struct OpenSession {
    ended: CancellationToken,
    expires: EventTime,
    used: EventTime,
}

impl OpenSessions {
    /// Returns the signal that ends the streams of a session. `token_ended` ends them as well.
    pub(crate) fn admit(
        &mut self,
        id: SessionId,
        expires: EventTime,
        token_ended: Option<&CancellationToken>,
        now: EventTime,
    ) -> CancellationToken {
        let signal = || token_ended.map_or_else(CancellationToken::new, CancellationToken::child_token);
        let session = self.entry(id, signal, now);
        session.expires = session.expires.max(expires);
        // A token whose permissions were edited has ended its streams, and is still valid.
        if session.ended.is_cancelled() {
            session.ended = signal();
        }
        session.ended.clone()
    }

    pub(crate) fn end_expired(&mut self, sign_outs: &SignOuts, now: EventTime) {
        for (_, session) in
            self.0.extract_if(|id, session| session.expires <= now || sign_outs.contains(id.as_u128()))
        {
            session.ended.cancel();
        }
    }

    fn entry(
        &mut self,
        id: SessionId,
        signal: impl FnOnce() -> CancellationToken,
        now: EventTime,
    ) -> &mut OpenSession {
        if self.0.len() >= MAX_SESSIONS && !self.0.contains_key(&id) {
            let oldest = self.0.iter().min_by_key(|(_, session)| session.used).map(|(id, _)| *id);
            if let Some(evicted) = oldest.and_then(|id| self.0.remove(&id)) {
                evicted.ended.cancel();
            }
        }
        let create = || OpenSession { ended: signal(), expires: now, used: now };
        let session = self.0.entry(id).or_insert_with(create);
        session.used = now;
        session
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_evicts_the_least_recently_used_session() {
        let mut sessions = OpenSessions::default();
        let mut admit = |number: usize, ms: usize| {
            let id = SessionId((number as u128).to_le_bytes());
            sessions.admit(id, EventTime::MAX, None, EventTime::from_unix_ms(ms as i64))
        };
        let signals: Vec<_> = (0..MAX_SESSIONS).map(|number| admit(number, number)).collect();
        admit(0, MAX_SESSIONS);
        admit(MAX_SESSIONS, MAX_SESSIONS);
        let ended: Vec<_> = (0..MAX_SESSIONS).filter(|&number| signals[number].is_cancelled()).collect();
        assert_eq!((ended, sessions.0.len()), (vec![1], MAX_SESSIONS));
    }
}
