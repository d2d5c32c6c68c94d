//! Actor of one shard.
//!
//! Owns: the order in which messages change the shard.
//! Does not own: what a message does (`state`), counting (`tidemark_model::data::shard`), storing blocks (`tidemark-journal`).

use super::message::ShardMsg;
use super::shared::SharedShard;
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
            ShardMsg::Apply { block, targets, permit, reply } => {
                shard.update(|state| state.apply(block, targets, permit, reply))?;
            }
            ShardMsg::Run(operation) => shard.update(operation)?,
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
        }
        Ok(())
    }
}
