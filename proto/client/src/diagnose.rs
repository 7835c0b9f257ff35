//! Finds out what is wrong with a service, task or route. The leader makes the diagnosis, and the client
//! adds what only it can get: the state of the container's ports, and its last lines.

mod address;
mod findings;
mod investigate;
mod old_managers;
mod probe;
mod sockets;

pub use cluster_diagnosis::{Finding, FindingKind, Focus, Health, NextStep, Severity};

pub use self::findings::finding_json;
pub use self::investigate::{Investigation, investigate};
