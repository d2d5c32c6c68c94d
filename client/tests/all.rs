//! Integration tests of the client against mock servers, in one program.

mod support;

mod routing;
mod spool;
mod subscription;
