//! Actor of one shard.
//!
//! Owns: the order in which messages change the shard.
//! Does not own: what a message does (`state`), counting (`tidemark_model::data::shard`), storing blocks (`tidemark-journal`).

use super::message::ShardMsg;
use super::shared::SharedShard;
use super::state::ShardState;
use ractor::{Actor, ActorProcessingErr, ActorRef};

pub(super) struct ShardActor;

impl Actor for ShardActor {
    type Msg = ShardMsg;
    type State = SharedShard;
    type Arguments = SharedShard;

    async fn pre_start(
        &self,
        _: ActorRef<ShardMsg>,
        shard: SharedShard,
    ) -> Result<SharedShard, ActorProcessingErr> {
        Ok(shard)
    }

    // Not in `pre_start`: the supervisor waits for that function, and other shards need the supervisor meanwhile.
    async fn post_start(
        &self,
        _: ActorRef<ShardMsg>,
        shard: &mut SharedShard,
    ) -> Result<(), ActorProcessingErr> {
        Ok(shard.rebuild().await?)
    }

    async fn handle(
        &self,
        _: ActorRef<ShardMsg>,
        message: ShardMsg,
        shard: &mut SharedShard,
    ) -> Result<(), ActorProcessingErr> {
        shard.drop_lost_blocks().await?;
        match message {
            // These messages may wait for the disk, which they do without the lock.
            ShardMsg::Restore => shard.restore().await?,
            ShardMsg::View { ctx, pass, reply } => {
                if !reply.is_closed() {
                    let _ = reply.send(shard.view(&ctx, &pass).await?);
                }
            }
            ShardMsg::Receipts { from, to, committed, reply } => {
                let _ = reply.send(shard.receipts(from, to, &committed).await?);
            }
            message => shard.update(|state| handle(message, state))?,
        }
        Ok(())
    }
}

fn handle(message: ShardMsg, state: &mut ShardState) {
    // If a reply cannot be sent, the caller has stopped waiting. That is not an error.
    match message {
        ShardMsg::Apply { block, targets, permit, reply } => state.apply(block, targets, permit, reply),
        ShardMsg::JournaledBlocks { asker, reply } => state.journaled_blocks(asker, reply),
        ShardMsg::UnknownBlocks { of, reply } => _ = reply.send(state.unknown_blocks(&of)),
        ShardMsg::Release => state.release(),
        // Handled by the caller, without the lock.
        ShardMsg::Restore | ShardMsg::View { .. } | ShardMsg::Receipts { .. } => {}
        ShardMsg::TakeCensus { of, reply } => _ = reply.send(state.take_census(&of)),
        ShardMsg::Sites { reply } => _ = reply.send(state.sites()),
        ShardMsg::Usage { by_site_from, reply } => _ = reply.send(state.usage(by_site_from)),
        ShardMsg::BucketToFlush { bucket, reply } => _ = reply.send(state.bucket_to_flush(bucket)),
        ShardMsg::ReturnDuplicates { bucket, by_site } => state.return_duplicates(bucket, by_site),

        ShardMsg::Evict { eviction, reply } => {
            state.evict(eviction);
            let _ = reply.send(());
        }
        #[cfg(test)]
        ShardMsg::Panic => panic!("asked to"),
    }
}
