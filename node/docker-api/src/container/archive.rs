//! The endpoints behind `docker cp`, `docker export` and `docker diff`. Tar archives are streamed.

use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster_archive::{self as archive, CopyOperation, PathStat};
use cluster_runtime::Execution;
use cluster_standalone::{Container, StandaloneEngine};
use futures::{FutureExt as _, StreamExt as _};
use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio_util::io::{ReaderStream, StreamReader};

use super::find_container;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, go, reply};

const TAR: &str = "application/x-tar";
const CHUNK: usize = 256 << 10;
/// Pairs of Linux and Go mode bits for the file types. `SPECIAL_MODE_BITS` has the pairs for the
/// setuid, setgid and sticky bits.
const FILE_TYPE_BITS: [(u32, u32); 6] = [
    (0o040_000, 1 << 31),
    (0o120_000, 1 << 27),
    (0o060_000, 1 << 26),
    (0o020_000, 1 << 26 | 1 << 21),
    (0o010_000, 1 << 25),
    (0o140_000, 1 << 24),
];
const SPECIAL_MODE_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

pub(super) async fn stat(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    with_stat_header(reply::empty(StatusCode::OK), &call, &stat_path(plain, &container, &call).await?)
}

pub(super) async fn get(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let stat = stat_path(plain, &container, &call).await?;
    // When only a directory's contents are copied, name the archive's root `./`. The Docker CLI
    // replaces the dot with the destination name.
    let name = Some(name(call.param("path"))).filter(|name| *name != ".").unwrap_or("./");
    let copy = CopyOperation::Out { path: path(&call)?, name: name.into(), follow: false };
    let Execution { output, errors, ended, .. } = plain.copy(&container, copy).await?;
    let end =
        copy_result(errors, ended).map(|outcome| outcome.map(|()| Default::default()).map_err(|fault| io::Error::other(fault.message)));
    plain.emit(&container, "archive-path", &[]);
    with_stat_header(reply::stream(TAR, ReaderStream::with_capacity(output, CHUNK).chain(end.into_stream())), &call, &stat)
}

pub(super) async fn put(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let stat = stat_path(plain, &container, &call).await?;
    if stat.target.is_none() && mode(stat.mode) >> 31 == 0 {
        return Err(ApiError::bad_request("extraction point is not a directory"));
    }
    let Execution { mut input, errors, ended, .. } = plain.copy(&container, CopyOperation::Whole { path: path(&call)? }).await?;
    let mut tar = StreamReader::new(call.body());
    // Ignore errors while streaming the body, because the extracting process reports its own
    // failure, including a truncated archive.
    drop(tokio::io::copy_buf(&mut tar, &mut input).await);
    drop((input, tokio::io::copy_buf(&mut tar, &mut tokio::io::sink()).await));
    copy_result(errors, ended).await?;
    plain.emit(&container, "extract-to-dir", &[]);
    reply::empty(StatusCode::OK)
}

pub(super) async fn export(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let (files, (reader, writer)) =
        (plain.runtime().files(container.task).map_err(ApiError::internal)?, io::pipe().map_err(ApiError::internal)?);
    let reader = tokio::net::unix::pipe::Receiver::from_owned_fd(reader.into()).map_err(ApiError::internal)?;
    let pack = move || {
        archive::pack_directory(
            Path::new(&format!("/proc/self/fd/{}", files.as_raw_fd())),
            false,
            io::BufWriter::with_capacity(CHUNK, writer),
        )
    };
    let end = cluster_async::spawn_blocking(pack).map(|packed| packed?.map(|()| Default::default()));
    plain.emit(&container, "export", &[]);
    reply::stream(TAR, ReaderStream::with_capacity(reader, CHUNK).chain(end.into_stream()))
}

pub(super) async fn changes(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let (record, written) =
        (plain.runtime().record(container.task).map_err(ApiError::internal)?, plain.runtime().upper_dir(container.task));
    let changes =
        cluster_async::spawn_blocking(move || cluster_runtime::changes::changes(&record, &written)).await.map_err(ApiError::internal)?;
    let change = |(path, kind): (PathBuf, _)| json!({ "Path": path.to_string_lossy(), "Kind": kind as u8 });
    reply::json(&changes.map_err(ApiError::internal)?.into_iter().map(change).collect())
}

fn path(call: &Call) -> Result<PathBuf, ApiError> {
    Some(call.param("path"))
        .filter(|path| !path.is_empty())
        .map(|path| Path::new("/").join(path))
        .ok_or_else(|| ApiError::bad_request("bad parameter: path cannot be empty"))
}

/// Returns the name of the path in the archive. `DIR/.` means the contents of the directory.
fn name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().filter(|name| !["", ".."].contains(name)).unwrap_or(".")
}

async fn stat_path(plain: &StandaloneEngine, container: &Container, call: &Call) -> Result<PathStat, ApiError> {
    let Execution { mut output, errors, ended, .. } = plain.copy(container, CopyOperation::Stat { path: path(call)? }).await?;
    let mut said = Vec::new();
    output.read_to_end(&mut said).await.map_err(ApiError::internal)?;
    match copy_result(errors, ended).await {
        Ok(()) => serde_json::from_slice(&said).map_err(ApiError::internal),
        Err(fault) if fault.message.starts_with("No such file") => {
            Err(ApiError::not_found(format!("Could not find the file {} in container {}", call.param("path"), call.object)))
        }
        Err(fault) => Err(fault),
    }
}

/// Waits for a copy process. If it fails, returns its stderr as the error.
async fn copy_result(
    mut errors: impl tokio::io::AsyncRead + Unpin,
    ended: impl Future<Output = Result<i32, cluster_runtime::RuntimeError>>,
) -> Result<(), ApiError> {
    let mut said = String::new();
    drop(errors.read_to_string(&mut said).await);
    if ended.await.map_err(ApiError::internal)? == 0 { Ok(()) } else { Err(ApiError::internal(said.trim())) }
}

fn with_stat_header(answer: ApiResult, call: &Call, stat: &PathStat) -> ApiResult {
    let (seconds, ns) = (u64::try_from(stat.modified.0).unwrap_or_default(), u64::try_from(stat.modified.1).unwrap_or_default());
    let shown: Value = json!({
        "name": name(call.param("path")), "size": stat.size, "mode": mode(stat.mode), "mtime": go::time(seconds.saturating_mul(1_000_000_000).saturating_add(ns)),
        "linkTarget": stat.target.as_deref().map(Path::to_string_lossy).unwrap_or_default(),
    });
    let mut reply = answer?;
    let header = HeaderValue::try_from(BASE64_STANDARD.encode(shown.to_string())).map_err(ApiError::internal)?;
    reply.headers_mut().insert("x-docker-container-path-stat", header);
    Ok(reply)
}

fn mode(mode: u32) -> u32 {
    let kind = FILE_TYPE_BITS.into_iter().filter(|(kind, _)| mode & 0o170_000 == *kind);
    kind.chain(SPECIAL_MODE_BITS.into_iter().filter(|(bit, _)| mode & bit != 0)).fold(mode & 0o777, |all, (_, bits)| all | bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_modes_and_names_follow_go_conventions() {
        assert_eq!([0o100_644, 0o041_777, 0o120_777].map(mode), [0o644, 1 << 31 | 1 << 20 | 0o777, 1 << 27 | 0o777]);
        assert_eq!(["/etc/passwd", "/etc/", "/etc/.", "/"].map(name), ["passwd", "etc", ".", "."]);
    }
}
