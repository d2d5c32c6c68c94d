//! Tests of the built program. They are one test program, because linking takes long.

mod support;

mod check;
mod compare;
mod demo;
mod logs;
mod manual;
mod program;
mod settings;
