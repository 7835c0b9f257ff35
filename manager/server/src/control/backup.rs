//! Online backups: a point-in-time snapshot of the state, taken while the cluster keeps running.
//! [`crate::recovery`] restores them.

use std::sync::Arc;

use cluster_api::{ApiError, pb};
use cluster_types::limits::MAX_MESSAGE_BYTES;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tonic::Status;

use crate::core::{Core, Freshness, require_cluster};

/// The size of one chunk. It leaves space in the message for the envelope.
const CHUNK_BYTES: usize = MAX_MESSAGE_BYTES / 2;

/// Encodes the current state and returns it as a stream of chunks. The state is shared with the
/// running manager, not copied, until it is encoded.
pub(super) async fn take(core: &Arc<Core>) -> Result<(BoxStream<'static, Result<pb::BackupResponse, Status>>, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    require_cluster(&view)?;
    let encoded = cluster_async::spawn_blocking(move || view.fork().encode()).await;
    let bytes = encoded.map_err(|error| ApiError::internal(error.to_string()))?;
    let pieces: Vec<_> = bytes.chunks(CHUNK_BYTES).map(|piece| Ok(pb::BackupResponse { piece: piece.to_vec() })).collect();
    Ok((futures::stream::iter(pieces).boxed(), freshness))
}
