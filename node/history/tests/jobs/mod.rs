//! Jobs that rewrite, check, copy and delete history.

mod compaction;
mod erase;
mod event_tables;
mod forget;
mod local_days;
mod merge;
mod one_site;
mod rebuild;
mod rebuilt_tables;
mod repair;
mod retention;
mod transfer;
mod transfer_stores;
mod verify;
