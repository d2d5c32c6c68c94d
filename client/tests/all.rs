//! Integration tests of the client against mock servers, in one program.

mod support;

mod released_items;
mod released_names;
mod routing;
mod spool;
mod subscription;
