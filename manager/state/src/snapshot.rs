//! Encodes the entire state as a snapshot, and decodes it.
//!
//! A snapshot consists of a one-byte format version, a little-endian CRC-32C of that byte and the body, and the
//! body in the encoding of [`crate::codec`]. Each spec is written once, as a revision, and services
//! are written without their spec. The encoding is deterministic.

use std::sync::Arc;

use cluster_types::{
    Author, Cluster, Endpoint, FormatVersion, JobStatus, Meta, Named, Network, Node, Object, RequestId, Revision, Service, ServiceId,
    ServiceSpec, Task, Timestamp, UnschedulableReason, UpdateStatus, Version,
};
use serde::{Deserialize, Serialize};

use crate::dedup::Outcomes;
use crate::removed_nodes::RemovedNode;
use crate::{State, codec, migrate};

const HEADER_LEN: usize = 5;

/// An error from decoding a snapshot or a log entry.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The data is shorter than the header.
    #[error("the snapshot is truncated after {0} bytes; fetch it again from another manager")]
    Truncated(usize),
    /// A later version wrote the data.
    #[error(
        "the data has format {0}, but this version of cluster reads only formats up to {current}; install the version that wrote it, \
         or a newer one",
        current = FormatVersion::CURRENT
    )]
    Newer(FormatVersion),
    /// The data is corrupt or incomplete.
    #[error("the snapshot is corrupt (checksum {found:08x}, expected {expected:08x}); fetch it again from another manager")]
    Checksum {
        /// The checksum in the header.
        expected: u32,
        /// The checksum computed from the data.
        found: u32,
    },
    /// The checksum matches, but the body cannot be deserialized.
    #[error("the data cannot be decoded: {0}")]
    Content(#[from] cluster_msgpack::Error),
    /// The decoded state violates an invariant.
    #[error("the data is inconsistent: {0}")]
    Inconsistent(String),
}

/// The serialized form of the state.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SnapshotBody {
    /// The format of the last applied entry, which is older than the snapshot's own during an upgrade.
    #[serde(default)]
    format: Option<FormatVersion>,
    index: Version,
    #[serde(default)]
    time: Timestamp,
    clusters: Vec<Arc<Cluster>>,
    nodes: Vec<Arc<Node>>,
    revisions: Vec<SavedRevision>,
    services: Vec<SavedService>,
    tasks: Vec<Arc<Task>>,
    networks: Vec<Arc<Network>>,
    requests: Vec<SavedRequest>,
    #[serde(default)]
    departed: Vec<RemovedNode>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    named: Vec<Arc<Named>>,
}

#[derive(Serialize, Deserialize)]
struct SavedRevision {
    service: ServiceId,
    version: Version,
    spec: Arc<ServiceSpec>,
}

/// A service without its spec, which is stored with the revisions.
#[derive(Serialize, Deserialize)]
struct SavedService {
    meta: Meta,
    id: ServiceId,
    spec_version: Version,
    history: Vec<Revision>,
    author: Author,
    update: Option<UpdateStatus>,
    endpoint: Endpoint,
    job: Option<JobStatus>,
    #[serde(default)]
    unplaced: Vec<UnschedulableReason>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    judgment: Option<Box<cluster_types::verdict::Judgment>>,
}

#[derive(Serialize, Deserialize)]
struct SavedRequest {
    request: RequestId,
    outcomes: Arc<Outcomes>,
}

impl State {
    /// Encodes the state as a snapshot.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode_into(&mut bytes);
        bytes
    }

    /// Like [`State::encode`], but appends to a buffer.
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        let start = bytes.len();
        bytes.extend([codec::FORMAT_BYTE, 0, 0, 0, 0]);
        #[expect(clippy::expect_used, reason = "serializing plain data to memory cannot fail; the property tests cover every kind")]
        codec::write(bytes, &self.snapshot_body()).expect("serializing to memory cannot fail");
        let checksum = migrate::checksum_of_snapshot(codec::FORMAT_BYTE, &bytes[start + HEADER_LEN..]);
        bytes[start + 1..start + HEADER_LEN].copy_from_slice(&checksum.to_le_bytes());
    }

    /// Returns the format in which a snapshot was written.
    #[must_use]
    pub fn format_of(snapshot: &[u8]) -> Option<FormatVersion> {
        snapshot.first().copied().map(migrate::format_of_snapshot)
    }

    /// Decodes a snapshot of this or an earlier format. Never panics on any input, and the returned state passes
    /// [`State::check`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let [format, c0, c1, c2, c3, content @ ..] = bytes else { return Err(DecodeError::Truncated(bytes.len())) };
        let (expected, found) = (u32::from_le_bytes([*c0, *c1, *c2, *c3]), migrate::checksum_of_snapshot(*format, content));
        let format = migrate::format_of_snapshot(*format);
        if expected != found {
            return Err(DecodeError::Checksum { expected, found });
        }
        let mut state = Self::restore(migrate::read(format, content)?)?;
        if format < FormatVersion::CURRENT {
            state.format.get_or_insert(format);
        }
        match state.check().into_iter().next() {
            None => Ok(state),
            Some(problem) => Err(DecodeError::Inconsistent(problem)),
        }
    }

    /// Returns the 64-bit FNV-1a hash of the snapshot, for comparing states. This is as expensive
    /// as taking a snapshot.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.encode().iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
    }

    fn snapshot_body(&self) -> SnapshotBody {
        let revision = |(&(service, version), revision): (&(_, _), &crate::revisions::Revision)| SavedRevision {
            service,
            version,
            spec: Arc::clone(&revision.spec),
        };
        // Destructure exhaustively, so that a new field cannot be left out and lost on restart. The
        // ignored fields are indexes that are rebuilt from the others.
        let Self {
            format,
            index,
            time,
            clusters,
            nodes,
            services,
            tasks,
            networks,
            named,
            revisions,
            requests,
            departed,
            loads: _,
            stock: _,
            addresses: _,
            generics: _,
        } = self;
        SnapshotBody {
            format: *format,
            index: *index,
            time: *time,
            clusters: clusters.rows().cloned().collect(),
            nodes: nodes.rows().cloned().collect(),
            revisions: revisions.iter().map(revision).collect(),
            services: services.rows().map(|service| SavedService::of(service)).collect(),
            tasks: tasks.rows().cloned().collect(),
            networks: networks.rows().cloned().collect(),
            requests: requests.iter().map(|(request, outcomes)| SavedRequest { request, outcomes: Arc::clone(outcomes) }).collect(),
            departed: departed.iter().collect(),
            named: named.rows().cloned().collect(),
        }
    }

    fn restore(saved: SnapshotBody) -> Result<Self, DecodeError> {
        let mut state = Self { format: saved.format, index: saved.index, time: saved.time, ..Self::new() };
        saved.revisions.iter().for_each(|revision| state.revisions.add((revision.service, revision.version), &revision.spec));
        for service in saved.services {
            let service = Arc::new(service.with_spec(&state)?);
            let object = Object::Service(Arc::clone(&service));
            state.revisions.add_references(&object);
            state.addresses.restore(&object);
            reject_duplicate(state.services.restore(service))?;
        }
        for task in saved.tasks {
            let object = Object::Task(Arc::clone(&task));
            state.revisions.add_references(&object);
            state.addresses.restore(&object);
            state.generics.restore(&object);
            state.loads.restore(&task, &state.revisions);
            state.stock.add(&task, &state.revisions);
            reject_duplicate(state.tasks.restore(task))?;
        }
        saved.clusters.into_iter().try_for_each(|cluster| reject_duplicate(state.clusters.restore(cluster)))?;
        saved.nodes.into_iter().try_for_each(|node| reject_duplicate(state.nodes.restore(node)))?;
        saved.networks.into_iter().try_for_each(|network| reject_duplicate(state.networks.restore(network)))?;
        saved.named.into_iter().try_for_each(|named| reject_duplicate(state.named.restore(named)))?;
        saved.requests.into_iter().for_each(|saved| state.requests.insert(saved.request, saved.outcomes));
        saved.departed.into_iter().for_each(|departure| state.departed.insert(departure));
        Ok(state)
    }
}

impl SavedService {
    fn of(service: &Service) -> Self {
        let Service { meta, id, spec: _, spec_version, history, author, update, endpoint, job, unplaced, judgment } = service.clone();
        Self { meta, id, spec_version, history, author, update, endpoint, job, unplaced, judgment }
    }

    fn with_spec(self, state: &State) -> Result<Service, DecodeError> {
        let Self { meta, id, spec_version, history, author, update, endpoint, job, unplaced, judgment } = self;
        let missing = || DecodeError::Inconsistent(format!("service {id} has no spec of version {}", spec_version.0));
        let spec = state.revisions.get(id, spec_version).map(Arc::clone).ok_or_else(missing)?;
        Ok(Service { meta, id, spec, spec_version, history, author, update, endpoint, job, unplaced, judgment })
    }
}

/// Fails if inserting a row replaced another row with the same id.
fn reject_duplicate<R>(before: Option<R>) -> Result<(), DecodeError> {
    before.map_or(Ok(()), |_| Err(DecodeError::Inconsistent("it contains a duplicate object".to_owned())))
}
