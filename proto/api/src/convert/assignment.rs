//! Conversions for task assignments, image prefetches and session stamps.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use cluster_types::{ImagePrefetch, SessionStamp, SyncItem, SyncUpdate, TaskAssignment};

use super::task::{network_parent, read_network_parent};
use super::{FieldError, list, parsed, placement, required, variant};
use crate::pb;

impl From<&SessionStamp> for pb::Stamp {
    fn from(stamp: &SessionStamp) -> Self {
        Self { incarnation: stamp.incarnation, term: stamp.term, sequence: stamp.sequence }
    }
}

impl TryFrom<pb::Stamp> for SessionStamp {
    type Error = FieldError;

    fn try_from(stamp: pb::Stamp) -> Result<Self, FieldError> {
        Ok(Self { incarnation: stamp.incarnation, term: stamp.term, sequence: stamp.sequence })
    }
}

impl From<&TaskAssignment> for pb::TaskAssignment {
    fn from(assignment: &TaskAssignment) -> Self {
        Self {
            task: assignment.task.to_string(),
            service: assignment.service.to_string(),
            service_name: assignment.service_name.clone(),
            slot: assignment.slot,
            desired: pb::DesiredState::from(assignment.desired).into(),
            spec: Some((&*assignment.spec).into()),
            ports: assignment.ports.iter().map(Into::into).collect(),
            addresses: assignment.addresses.iter().map(Into::into).collect(),
            generic: placement::grant(&assignment.generic),
            beside: network_parent(assignment.network_parent),
            generations: assignment
                .generations
                .iter()
                .map(|(name, generation)| (name.clone(), generation.map(|it| it.to_string()).unwrap_or_default()))
                .collect(),
            replicated: assignment.replicated.clone(),
            is_autoscaled: assignment.is_autoscaled,
        }
    }
}

impl TryFrom<pb::TaskAssignment> for TaskAssignment {
    type Error = FieldError;

    fn try_from(assignment: pb::TaskAssignment) -> Result<Self, FieldError> {
        let generation = |(name, text): (String, String)| Ok((name, (!text.is_empty()).then(|| parsed("generations", &text)).transpose()?));
        Ok(Self {
            task: parsed("task", &assignment.task)?,
            service: parsed("service", &assignment.service)?,
            service_name: assignment.service_name,
            slot: assignment.slot,
            desired: variant::<pb::DesiredState, _>("desired", assignment.desired)?,
            spec: Arc::new(required("spec", assignment.spec)?),
            ports: list("ports", assignment.ports)?,
            addresses: list("addresses", assignment.addresses)?,
            generic: placement::read_grant(assignment.generic),
            network_parent: read_network_parent(&assignment.beside)?,
            generations: assignment.generations.into_iter().map(generation).collect::<Result<_, FieldError>>()?,
            replicated: assignment.replicated,
            is_autoscaled: assignment.is_autoscaled,
        })
    }
}

/// Decodes one chunk. The caller must handle `more`.
impl TryFrom<pb::Assignments> for SyncUpdate<TaskAssignment> {
    type Error = FieldError;

    fn try_from(piece: pb::Assignments) -> Result<Self, FieldError> {
        decode_update(piece.full, piece.put, &piece.remove)
    }
}

impl From<&ImagePrefetch> for pb::ImageAhead {
    fn from(ahead: &ImagePrefetch) -> Self {
        Self { service: ahead.service.to_string(), image: ahead.image.clone() }
    }
}

impl TryFrom<pb::ImageAhead> for ImagePrefetch {
    type Error = FieldError;

    fn try_from(ahead: pb::ImageAhead) -> Result<Self, FieldError> {
        Ok(Self { service: parsed("service", &ahead.service)?, image: ahead.image })
    }
}

/// Decodes one chunk. The caller must handle `more`.
impl TryFrom<pb::AheadPiece> for SyncUpdate<ImagePrefetch> {
    type Error = FieldError;

    fn try_from(piece: pb::AheadPiece) -> Result<Self, FieldError> {
        decode_update(piece.full, piece.put, &piece.remove)
    }
}

/// Decodes one chunk of an update whose items are keyed by id.
fn decode_update<P, T>(full: bool, put: Vec<P>, remove: &[String]) -> Result<SyncUpdate<T>, FieldError>
where
    T: SyncItem<Key: FromStr<Err: Display>> + TryFrom<P, Error = FieldError>,
{
    let key = |(index, id): (usize, &String)| parsed(&format!("remove[{index}]"), id);
    Ok(SyncUpdate {
        full,
        put: list("put", put)?.into_iter().map(Arc::new).collect(),
        remove: remove.iter().enumerate().map(key).collect::<Result<_, _>>()?,
    })
}
