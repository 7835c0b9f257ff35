//! Limits on all external input. They are kept in one place so that they are easy to find and to
//! test at their boundaries.

use std::time::Duration;

/// The maximum size of a gRPC message.
pub const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The maximum size of an encoded spec. Larger specs are rejected before they are proposed.
pub const MAX_SPEC_BYTES: usize = 512 << 10;
/// The maximum lifetime of a node certificate: one year.
pub const MAX_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(366 * 86_400);
/// The maximum number of changes that a plan or a batch of status reports puts in one log entry.
pub const MAX_CHANGES_PER_ENTRY: usize = 2_000;
/// The maximum size of an encoded log entry. An entry and its envelope must fit in one message to
/// another manager, and the largest config must fit in one entry.
pub const MAX_ENTRY_BYTES: usize = MAX_MESSAGE_BYTES - (8 << 10);
/// The maximum length of a service name, which is a DNS label.
pub const MAX_NAME_LENGTH: usize = 63;
/// The maximum number of replicas of one service.
pub const MAX_REPLICAS: u64 = 100_000;
/// The number of finished tasks kept for each slot (Swarm's task history limit).
pub const TASK_HISTORY: usize = 5;
/// The largest allowed value of a restart policy's `max_attempts` (a value of 0 means unlimited
/// attempts). The limit exists because attempts are counted by keeping that many finished tasks per
/// slot.
pub const MAX_RESTART_ATTEMPTS: u64 = 100;
/// The maximum delay, window or grace period in a spec: one year. This is small enough that adding
/// it to a timestamp never overflows.
pub const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The maximum memory limit or reservation (64 TiB). This is small enough that the total over all
/// tasks of a service fits in 64 bits.
pub const MAX_MEMORY_BYTES: u64 = 64 << 40;
/// The maximum CPU limit or reservation, in billionths of a CPU (10,000 CPUs).
pub const MAX_NANO_CPUS: u64 = 10_000 * 1_000_000_000;
/// The maximum process limit of a container, which is the kernel's own limit.
pub const MAX_PIDS: u64 = 1 << 22;
/// The limit on processes and threads for a container whose spec sets none. It protects the host
/// from fork bombs.
pub const DEFAULT_PIDS: u64 = 4_096;
/// The minimum memory limit or reservation (4 MiB, as in Swarm).
pub const MIN_MEMORY_BYTES: u64 = 4 << 20;
/// The minimum CPU limit or reservation, in billionths of a CPU (0.001 CPUs, as in Swarm).
pub const MIN_NANO_CPUS: u64 = 1_000_000;
/// The maximum number of placement preferences in one service. The same limit applies to
/// affinities, platforms and generic resource kinds.
pub const MAX_PLACEMENT_TERMS: usize = 16;
/// The maximum number of instances of one generic resource kind per task.
pub const MAX_GENERIC_COUNT: u64 = 256;
/// The maximum number of objects in one page of a list.
pub const MAX_PAGE_OBJECTS: usize = 500;
/// The length to which an error reported by a node is truncated.
pub const MAX_ERROR_BYTES: usize = 2_048;
/// The number of specs kept for each service, which limits how far `service rollback --to` can go
/// back. Kubernetes also keeps 10.
pub const REVISION_HISTORY: usize = 10;
/// The number of past runs kept for a scheduled job.
pub const JOB_RUN_HISTORY: usize = 10;
/// The number of finished tasks kept for each job. Finished tasks in slots that are still active
/// are kept in addition.
pub const JOB_TASK_HISTORY: usize = 20;
/// The maximum length of a cron expression.
pub const MAX_CRON_BYTES: usize = 256;
/// The length to which the output of a health probe is truncated (4 KiB, as in Docker).
pub const MAX_PROBE_OUTPUT_BYTES: usize = 4 << 10;
/// The length to which the saved output of a failed task is truncated.
pub const MAX_TASK_OUTPUT_BYTES: usize = 1 << 10;
/// The maximum length of the message that describes a change to a service.
pub const MAX_CHANGE_MESSAGE_BYTES: usize = 256;
/// The maximum number of blobs that a manifest may reference. An image has up to 127 layers, and an
/// image index may list a few hundred manifests.
pub const MAX_MANIFEST_BLOBS: usize = 1_000;
/// The number of archived requests that one search lists, which certainly fit in a message.
pub const MAX_LISTED_REQUESTS: u32 = 500;
