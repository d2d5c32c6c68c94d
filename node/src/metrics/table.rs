//! Table of a node's metrics.

use tidemark_server::metrics::{Counter, Family, Gauge, TimeCounter, TimeGauge};

tidemark_server::metrics! {
    /// Metrics of one node.
    pub struct NodeSeries { prefix: "tidemark", from: "node", scope: [node] }
    "Events" {
        /// Refused batches and blocks. `overloaded`: the node is at a limit. The sender was told, and resends if that helps.
        batches_refused: Family<Counter> [reason],
        /// Blocks sent to other owners.
        blocks_forwarded: Counter,
        /// Blocks on which a shard failed. Their events are not counted: report it.
        blocks_quarantined: Counter,
        /// Events counted by this node's shards.
        events_counted: Counter,
        /// Resent events, not counted again.
        events_duplicate: Counter,
        /// Rejected events. Growth mostly means a wrong clock (`too_late`, `from_future`) or bad URLs.
        events_rejected: Family<Counter> [reason],
        /// Visits and ids of posts whose eviction edges have reported to this node. Must stay 0.
        evictions_at_edges: Counter,
        /// Ignored fields of events.
        fields_ignored: Family<Counter> [reason],
        /// Received events without an acknowledgement yet. At the limit senders wait.
        in_flight_bytes: Gauge,
        /// Limit of `tidemark_in_flight_bytes`.
        in_flight_limit_bytes: Gauge,
        /// Blocks resent because members disagreed about owners.
        owners_differed: Counter,
        /// Failed calls to other owners.
        peer_failures: Counter,
    }
    "The way of events" {
        /// Of these, counted.
        ingest_events_counted: Counter,
        /// Of these, counted before.
        ingest_events_duplicate: Counter,
        /// Events received from producers.
        ingest_events_received: Counter,
        /// Of these, in refused batches and blocks.
        ingest_events_refused: Counter,
        /// Of these, rejected.
        ingest_events_rejected: Family<Counter> [reason],
    }
    "Memory and shards" {
        /// Rollups in memory, one per shard and bucket.
        buckets_in_memory: Gauge,
        /// Value of `--memory-budget`.
        memory_budget_bytes: Gauge,
        /// Used part of the budget. Near the limit the oldest buckets leave memory, then senders wait.
        memory_bytes: Gauge,
        /// Memory that queries, their unsent replies and cached partials of live queries have reserved.
        node_query_memory_bytes: Gauge,
        /// Memory of rollups.
        rollup_bytes: Gauge,
        /// Rows of rollups in memory.
        rollup_rows: Gauge,
        /// The part of the memory of rollups that has committed events.
        closed_table_bytes: Gauge,
        /// Committed events in memory.
        closed_table_rows: Gauge,
        /// Shards restarted after a failure. The log has the cause.
        shard_restarts: Counter,
        /// Running shards. Answers of this node lack the others.
        shards_up: Gauge,
    }
    "Queries on nodes" {
        /// Partial queries for subscriptions: all data read, only new data, or none.
        live_queries: Family<Counter> [read],
        /// Answered partial queries.
        partial_queries: Counter,
        /// Segments cached in memory.
        segment_cache_bytes: Gauge,
        /// Reads from the cache since the start.
        segment_cache_hits: Gauge,
        /// Reads past the cache since the start.
        segment_cache_misses: Gauge,
    }
    "The journal" {
        /// Free space on the journal's disk.
        disk_free_bytes: Family<Gauge>,
        /// 1 while the journal accepts blocks. At 0 nothing is acknowledged here.
        journal_accepting: Gauge,
        /// Uncommitted blocks. Falls every five minutes; steady growth means that flushing fails.
        journal_blocks: Gauge,
        /// Acknowledged blocks that could not be read back. Other owners may have them.
        journal_blocks_lost: Counter,
        /// Written blocks.
        journal_blocks_written: Counter,
        /// Size of the journal's files.
        journal_bytes: Gauge,
        /// Age of the oldest block that waits for the disk.
        journal_lag_seconds: TimeGauge,
        /// `--journal-limit`; 0: none.
        journal_limit_bytes: Gauge,
    }
    "History" {
        /// Commits.
        commits: Counter,
        /// Committed blocks.
        committed_blocks: Counter,
        /// Known committed buckets.
        committed_buckets: Gauge,
        /// Committed rows: one for each event of a table.
        committed_rows: Counter,
        /// When the oldest unflushed bucket became due; 0: none. Some minutes ago: check the store.
        flush_due_since_timestamp_seconds: Gauge,
        /// Failed flushes, uploads and commits; they are retried.
        flush_failures: Counter,
        /// When the oldest waiting step of the merge became due; 0: none.
        merge_due_since_timestamp_seconds: Gauge,
        /// End of the newest committed bucket; 0: none.
        newest_committed_timestamp_seconds: Gauge,
        /// Days replaced by compaction or retention.
        replaced_days: Counter,
        /// Days that the converter has yet to bring to the current format of the store.
        unconverted_days: Gauge,
        /// Size of history, without replaced files and tables for other engines.
        store_bytes: Gauge,
        /// Size of a day, averaged over the whole days of the last week; 0: not known yet.
        store_day_bytes: Gauge,
        /// Events of such a day; 0: not known yet.
        store_day_events: Gauge,
        /// Size of the disk of a store in a folder; 0: the store is in a cloud, or away.
        store_disk_bytes: Gauge,
        /// Free space on that disk.
        store_disk_free_bytes: Gauge,
        /// Events in the tables of history; 0 if some day has only rows.
        store_events: Gauge,
        /// Failed calls to the object store; they are retried.
        store_failures: Counter,
        /// Size at which as much history expires as is added; 0: not known yet.
        store_final_bytes: Gauge,
        /// When history will fill its disk; 0: never, or not known yet.
        store_full_timestamp_seconds: Gauge,
        /// 1 while the object store answers. At 0 events wait in the journal.
        store_up: Gauge,
        /// Buckets with uncommitted blocks.
        unflushed_buckets: Gauge,
        /// Since when the oldest unverified commit of this node waits; 0: none.
        unverified_since_timestamp_seconds: Gauge,
        /// Commits recounted from raw events.
        verified_buckets: Counter,
        /// Of these, commits that differ. Must stay 0.
        verify_differing_buckets: Counter,
        /// Commits that could not be read for verification; they are retried.
        verify_failures: Counter,
        /// Time spent on verification, with reading.
        verify_seconds: TimeCounter,
    }
    "Replication and repair" {
        /// Blocks that other owners have and this node lacks. Falls to 0 after a node joins.
        repair_blocks_behind: Gauge,
        /// Blocks pulled from other owners.
        repair_blocks_pulled: Counter,
        /// Shards whose blocks other owners now have.
        repair_shards_handed_over: Counter,
        /// Shards that this node became an owner of.
        shards_given: Counter,
        /// Shards that this node receives blocks for.
        shards_owned: Gauge,
        /// Shards that this node answers for.
        shards_ready: Gauge,
        /// Shards that this node stopped owning.
        shards_taken: Counter,
    }
}

tidemark_server::metrics! {
    /// Metrics of one destination on one node.
    pub struct DestinationSeries { prefix: "tidemark_destination", from: "node", scope: [node, destination] }
    "Destinations" {
        /// Accepted events, with repetitions.
        events_delivered: Counter,
        /// Events that the destination has refused for good: see the log.
        events_refused: Counter,
        /// Failed attempts; they are retried.
        failures: Counter,
        /// Segments that expired before their events were exported. Must stay 0.
        segments_expired: Counter,
        /// Segments that wait in the store.
        segments_waiting: Gauge,
        /// End of the first bucket that waits; 0: none.
        waiting_since_timestamp_seconds: Gauge,
    }
}

tidemark_server::metrics! {
    /// Metrics of the exchange with another region on one node.
    pub struct RegionSeries { prefix: "tidemark_region", from: "node", scope: [node, region] }
    "Regions" {
        /// Committed buckets of that region in which this node may lack events.
        buckets_lacking: Gauge,
        /// Events pulled from that region, without those of old days.
        events_pulled: Counter,
        /// Failed attempts to pull; they are retried.
        failures: Counter,
        /// This node has all events that the region had acknowledged this long ago. At most the time since the node started.
        lag_seconds: TimeGauge,
        /// Replies to that region, compressed. `--region-bandwidth` limits their rate.
        sent_bytes: Counter,
    }
}
