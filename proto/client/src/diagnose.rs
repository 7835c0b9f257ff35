//! Finds out what is wrong with a service, task or route. The leader makes the diagnosis, and the client
//! adds what only it can get: the containers' last lines, and the paths that fail.

mod address;
mod findings;
mod investigate;

pub use cluster_diagnosis::{Finding, FindingKind, Focus, Health, NextStep, Severity};

pub use self::findings::finding_json;
pub(crate) use self::investigate::findings_of;
pub use self::investigate::{Investigation, investigate};
