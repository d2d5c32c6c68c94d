//! Sends the events of a log, with the marks of their visits.

use crate::import::ChunkBatches;
use crate::visits::LogVisits;
use std::sync::Arc;
use tidemark_client::{ClientError, Producer, ProducerConfig, ProducerParts, Totals};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::net::link::Connect;

/// Events that are put into blocks together: enough to justify the overhead of a block on each of 64 shards.
///
/// The state of an interrupted import refers to these batches, so this number never changes.
pub(crate) const BATCH_EVENTS: usize = 8_192;

pub(crate) struct LogSender {
    events: Producer,
    /// Marks are sent apart, so that the totals of a log are those of its lines.
    marks: Producer,
    /// Marks that wait until they are worth a batch.
    waiting: Vec<v1::Event>,
}

impl LogSender {
    /// Connects to a node. The sender of other events needs another id.
    pub(crate) async fn connect(
        config: ProducerConfig,
        dial: &Arc<dyn Connect>,
        id: ProducerId,
    ) -> Result<Self, ClientError> {
        let connect = |id| {
            let parts = ProducerParts { connect: Arc::clone(dial), ..ProducerParts::of(id) };
            Producer::connect_with(config.clone(), id, parts)
        };
        let marks_id = ProducerId::from_u128(id.as_u128().wrapping_add(1));
        let (events, marks) = tokio::try_join!(connect(id), connect(marks_id))?;
        Ok(Self { events, marks, waiting: Vec::new() })
    }

    /// Sends a batch of events after finding their visits.
    pub(crate) async fn send(
        &mut self,
        mut events: Vec<v1::Event>,
        visits: &mut LogVisits,
        sealed_at: EventTime,
    ) -> Result<(), ClientError> {
        visits.place(&mut events, &mut self.waiting);
        send_to(&mut self.events, events, sealed_at).await?;
        if self.waiting.len() >= BATCH_EVENTS {
            let marks = std::mem::replace(&mut self.waiting, Vec::with_capacity(2 * BATCH_EVENTS));
            send_to(&mut self.marks, marks, sealed_at).await?;
        }
        Ok(())
    }

    /// Sends batches whose visits were found before. The same batches of the same producer make the same blocks.
    pub(crate) async fn send_batches(
        &mut self,
        batches: ChunkBatches,
        sealed_at: EventTime,
    ) -> Result<(), ClientError> {
        let mut marks = batches.marks.into_iter();
        for batch in batches.events {
            send_to(&mut self.events, batch.events, sealed_at).await?;
            // There are no more marks than events.
            send_to(&mut self.marks, marks.next().unwrap_or_default().events, sealed_at).await?;
        }
        debug_assert_eq!(marks.len(), 0);
        Ok(())
    }

    /// Waits until everything is acknowledged.
    pub(crate) async fn flush(&mut self, sealed_at: EventTime) -> Result<(), ClientError> {
        send_to(&mut self.marks, std::mem::take(&mut self.waiting), sealed_at).await?;
        self.events.flush().await?;
        self.marks.flush().await
    }

    /// Waits until everything is acknowledged, and returns the totals of the events.
    pub(crate) async fn finish(mut self, sealed_at: EventTime) -> Result<Totals, ClientError> {
        self.flush(sealed_at).await?;
        self.marks.finish().await?;
        self.events.finish().await
    }

    /// Returns the producer of the events, for its totals.
    pub(crate) fn events(&self) -> &Producer {
        &self.events
    }
}

/// Sends events without the default dimensions that are the user's own. No line of a log has the user's values.
async fn send_to(
    producer: &mut Producer,
    mut events: Vec<v1::Event>,
    sealed_at: EventTime,
) -> Result<(), ClientError> {
    if let Some(schema) = producer.schema() {
        for name in schema.own_defaults() {
            for event in &mut events {
                event.dimensions.retain(|entry| entry.key != name.as_bytes());
            }
        }
    }
    producer.send(events, sealed_at).await?;
    Ok(())
}
