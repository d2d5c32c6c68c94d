//! Refusals of a node whose journal is full.
//!
//! The last refusal stands for all blocks for a while. The functions are pure: times are arguments.
//!
//! The owners of a block get it at the same time. If one of them is full, the others would count each block that is refused.

use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tokio::time::Instant;

/// Time until the next block tests if the node has space again.
const PAUSE: Duration = Duration::from_millis(250);

/// Last refusal of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct FullJournal(Option<(Instant, v1::Refusal)>);

impl FullJournal {
    /// Notes the acknowledgements of a call.
    pub(super) fn note(&mut self, acks: &[v1::BlockAck], now: Instant) {
        // Shards refuse blocks for this reason only if the journal does not take them.
        let is_full = |refused: &&v1::Refusal| refused.reason() == RefusalReason::Overloaded;
        let refused = acks.iter().filter_map(|ack| ack.refused.as_ref()).find(is_full);
        self.0 = refused.map(|refused| (now + PAUSE, refused.clone()));
    }

    /// Returns the refusal of a block that would be sent now.
    pub(super) fn refusal(&self, now: Instant) -> Option<&v1::Refusal> {
        self.0.as_ref().filter(|(until, _)| now < *until).map(|(_, refused)| refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingest::refusal::refusal;

    #[tokio::test]
    async fn a_full_journal_refuses_all_blocks_until_the_next_test() {
        let mut journal = FullJournal::default();
        let now = Instant::now();
        let ack = |reason: Option<RefusalReason>| v1::BlockAck {
            refused: reason.map(|reason| refusal(reason, "why".to_owned())),
            ..v1::BlockAck::default()
        };
        journal.note(&[ack(None), ack(Some(RefusalReason::Malformed))], now);
        assert_eq!(journal.refusal(now), None);
        journal.note(&[ack(None), ack(Some(RefusalReason::Overloaded))], now);
        assert_eq!(journal.refusal(now).unwrap().message, "why");
        assert_eq!(journal.refusal(now + PAUSE), None);
        journal.note(&[ack(None)], now);
        assert_eq!(journal.refusal(now), None);
    }
}
