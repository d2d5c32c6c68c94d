//! Tests of the coordinator with fake nodes that have real shards: over sockets (`test_cluster`), and without sockets, with paused time
//! (`paused_cluster`).

mod budgets;
mod event_feed;
mod events;
mod explain;
mod flow;
mod grpc;
mod old_days;
mod overload;
mod owners;
mod pages;
mod queries;
mod random_faults;
mod regions;
mod screens;
mod subscriptions;
mod support;
mod top_lists;
mod urls;
mod watch;
