//! Tests of stored formats, and of whole groups on real sockets and disks.

mod golden;
mod group;
