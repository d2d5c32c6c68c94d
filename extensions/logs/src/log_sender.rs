//! Sends the events of a log, with the marks of their visits.
//!
//! Events become blocks batch by batch, because they take ten times the memory. The caller may store the blocks before it sends them.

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
/// Another machine may repeat the batches of an import, so this number never changes.
pub(crate) const BATCH_EVENTS: usize = 8_192;

pub(crate) struct LogSender {
    events: Producer,
    /// Marks are sent apart, so that the totals of a log are those of its lines.
    marks: Producer,
    /// Marks that wait until they are worth a batch.
    waiting: Vec<v1::Event>,
    unsent: ChunkBatches,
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
        Ok(Self { events, marks, waiting: Vec::new(), unsent: ChunkBatches::default() })
    }

    /// Finds the visits of a batch of events, and makes its blocks.
    pub(crate) fn add(
        &mut self,
        mut events: Vec<v1::Event>,
        visits: &mut LogVisits,
        sealed_at: EventTime,
    ) -> Result<(), ClientError> {
        visits.place(&mut events, &mut self.waiting);
        self.unsent.events.extend(make_blocks(&mut self.events, events, sealed_at)?);
        if self.waiting.len() >= BATCH_EVENTS { self.add_waiting_marks(sealed_at) } else { Ok(()) }
    }

    /// Makes the blocks of the marks that wait.
    pub(crate) fn add_waiting_marks(&mut self, sealed_at: EventTime) -> Result<(), ClientError> {
        let marks = std::mem::take(&mut self.waiting);
        self.unsent.marks.extend(make_blocks(&mut self.marks, marks, sealed_at)?);
        Ok(())
    }

    /// Takes the batches that an earlier sender with the same id has made.
    pub(crate) fn resume(&mut self, batches: ChunkBatches, sealed_at: EventTime) -> Result<(), ClientError> {
        let ChunkBatches { mut events, mut marks, event_rows, mark_rows } = batches;
        for rows in event_rows {
            events.extend(make_blocks(&mut self.events, rows.events, sealed_at)?);
        }
        for rows in mark_rows {
            marks.extend(make_blocks(&mut self.marks, rows.events, sealed_at)?);
        }
        for block in events.iter_mut().chain(&mut marks).flat_map(|batch| &mut batch.blocks) {
            block.sealed_at_ms = sealed_at.as_unix_ms();
        }
        self.unsent = ChunkBatches { events, marks, ..ChunkBatches::default() };
        Ok(())
    }

    pub(crate) fn unsent(&self) -> &ChunkBatches {
        &self.unsent
    }

    /// Sends the blocks that were made so far.
    pub(crate) async fn send(&mut self) -> Result<(), ClientError> {
        let ChunkBatches { events, marks, .. } = std::mem::take(&mut self.unsent);
        for (producer, batches) in [(&mut self.events, events), (&mut self.marks, marks)] {
            for batch in batches {
                producer.send_blocks(batch.blocks).await?;
            }
        }
        Ok(())
    }

    /// Sends everything, and waits until it is acknowledged.
    pub(crate) async fn flush(&mut self, sealed_at: EventTime) -> Result<(), ClientError> {
        self.add_waiting_marks(sealed_at)?;
        self.send().await?;
        self.events.flush().await?;
        self.marks.flush().await
    }

    /// Sends everything, waits until it is acknowledged, and returns the totals of the events.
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

/// Leaves out the default dimensions that are the user's own, because no line of a log has the user's values. Returns `None` without events.
fn make_blocks(
    producer: &mut Producer,
    mut events: Vec<v1::Event>,
    sealed_at: EventTime,
) -> Result<Option<v1::BlockBatch>, ClientError> {
    if events.is_empty() {
        return Ok(None);
    }
    if let Some(schema) = producer.schema() {
        for name in schema.own_defaults() {
            for event in &mut events {
                event.dimensions.retain(|entry| entry.key != name.as_bytes());
            }
        }
    }
    Ok(Some(v1::BlockBatch { blocks: producer.make_blocks(events, sealed_at)? }))
}
