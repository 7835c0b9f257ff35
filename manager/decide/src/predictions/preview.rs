//! Dry runs of service changes, computed by running real passes on a copy of the state. Called by
//! the control API outside the leader loop, because previewing a large service takes several
//! passes.
//!
//! Simulated nodes start and stop tasks immediately, so a preview shows where tasks would run and
//! which would stay pending, but not whether they would be healthy. The tasks of other services are
//! not simulated. An update is previewed in at most [`MAX_PREVIEW_BATCHES`] batches regardless of
//! its parallelism, and its delays are skipped.

mod simulation;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Author, Change, IdStream, NodeId, Object, ObjectKey, Rejection, Service, ServiceId, ServiceMode, ServiceSpec, Timestamp, UpdateState,
    Version,
};

use self::simulation::Simulation;
use crate::planning::fields::{FieldChange, changes};
use crate::schedule::never_fits;

/// The maximum number of update batches in a preview.
pub const MAX_PREVIEW_BATCHES: u64 = 10;

/// The change to preview.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposedChange {
    /// Create a service.
    Create(ServiceSpec),
    /// Change a service's spec, which includes scaling it.
    Update(ServiceId, ServiceSpec),
}

/// The predicted result of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview {
    /// The log index of the state that the preview is based on.
    pub index: Version,
    /// The service version that the preview is based on, to be passed when applying the change.
    /// `None` for a new service.
    pub version: Option<Version>,
    /// The fields of the spec that change.
    pub fields: Vec<FieldChange>,
    /// The number of tasks that would start, by node.
    pub starts: BTreeMap<NodeId, u64>,
    /// The number of current tasks that would stop, by node.
    pub stops: BTreeMap<NodeId, u64>,
    /// The number of current tasks that would keep running.
    pub kept: u64,
    /// The number of tasks that would stay pending, by reason.
    pub waits: BTreeMap<String, u64>,
    /// The reason why the service could not run even in an empty cluster.
    pub never: Option<String>,
    /// The state that the update would reach unattended; an update with canaries waits for
    /// promotion. `None` if no tasks are replaced.
    pub update: Option<UpdateState>,
    /// Whether the simulation converged. If not, the counts cover only the rounds that were
    /// simulated.
    pub settles: bool,
}

impl Preview {
    /// Previews a change, or returns the reason why applying it would be rejected. The spec must
    /// already have passed [`crate::validate`].
    pub fn of(view: &View, now: Timestamp, desired: &ProposedChange) -> Result<Self, Rejection> {
        let (id, old, change) = match desired {
            ProposedChange::Create(spec) => {
                let id = IdStream::new(view.index().0, 0).next_id();
                (id, None, Change::Create(Object::Service(Arc::new(Service::new(id, with_larger_batches(spec), Author::default())))))
            }
            ProposedChange::Update(id, spec) => {
                let old = view.service(*id).ok_or(Rejection::Missing(ObjectKey::Service(*id)))?;
                let new = Service { spec: Arc::new(with_larger_batches(spec)), author: Author::default(), ..Service::clone(old) };
                (*id, Some(old), Change::Update { object: Object::Service(Arc::new(new)), expect: old.meta.version })
            }
        };
        let (ProposedChange::Create(spec) | ProposedChange::Update(_, spec)) = desired;
        let mut scratch = Simulation::new(view, now, id);
        scratch.apply_change(change)?;
        let settles = scratch.run_to_convergence();
        Ok(Self {
            index: view.index(),
            version: old.map(|old| old.meta.version),
            fields: changes(old.map(|old| &*old.spec), spec),
            waits: scratch.waits(),
            update: scratch.update(),
            never: never_fits(view, spec),
            settles,
            kept: scratch.kept(),
            starts: scratch.starts,
            stops: scratch.stops,
        })
    }
}

/// Returns the spec with batches large enough to keep the preview cheap. Changing the update
/// settings does not itself replace tasks.
fn with_larger_batches(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    let replicas = if let ServiceMode::Replicated { replicas } = spec.mode { replicas } else { 0 };
    if spec.update.parallelism > 0 {
        spec.update.parallelism = spec.update.parallelism.max(replicas.div_ceil(MAX_PREVIEW_BATCHES));
    }
    spec
}

#[cfg(test)]
mod tests;
