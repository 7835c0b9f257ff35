//! What both ways to build share: the daemon builds from a folder of this host, and tells each step. `classic` is the way of one request,
//! `super::buildkit` that of buildx. Before either, `needs` fetches the images that the client has the logins for.

mod classic;
mod needs;
mod transcript;

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use cluster_api::pb::{self, BuildEvent};
use cluster_types::limits::SPEC_BYTES;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::mpsc;

use super::{parsed, tell};
use crate::engine::Engine;
use crate::wire::Fault;
pub(super) use classic::classic;
pub(super) use needs::{Needs, clean};

/// Lines that may wait for a slow reader.
const WAITING: usize = 64;
/// Microseconds in which a quota of processor time counts, unless others are named.
const PERIOD: u64 = 100_000;

/// Something that happened to a step.
pub(super) type Event = pb::BuildImageResponse;

/// Tells of steps: the builder's, and those around them.
pub(super) struct Progress {
    to: mpsc::Sender<Event>,
    /// The builder counts up from one, and this down from the end.
    last: AtomicU32,
}

impl Progress {
    pub(super) fn new() -> (Self, mpsc::Receiver<Event>) {
        let (to, events) = mpsc::channel(WAITING);
        (Self { to, last: AtomicU32::new(u32::MAX) }, events)
    }

    async fn say(&self, event: Event) {
        // Whoever does not listen any more drops the build.
        let _ = self.to.send(event).await;
    }

    /// Does something as a step of its own.
    pub(super) async fn step<T>(&self, title: &str, work: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
        let step = self.last.fetch_sub(1, Ordering::Relaxed);
        let event = |event: BuildEvent, line| Event { step, event: event.into(), line, ..Event::default() };
        self.say(event(BuildEvent::Began, format!("[internal] {title}"))).await;
        let done = work.await;
        self.say(event(if done.is_ok() { BuildEvent::Done } else { BuildEvent::Failed }, String::new())).await;
        done
    }
}

/// Has the daemon build from the files in a folder. The build ends when this is dropped.
pub(super) async fn run(engine: &Engine, order: pb::BuildOrder, folder: &Path, progress: &Progress) -> Result<pb::Image, Fault> {
    let names = order.names.iter().map(|name| parsed(name)).collect::<Result<Vec<_>, _>>()?;
    let mark = cluster_archive::mark(folder).map_err(Fault::failed)?;
    // What was to be pulled anew has been.
    let order = pb::BuildOrder { folder: folder.to_string_lossy().into_owned(), mark, pull: false, ..order };
    let asked = stream::iter([pb::BuildImageRequest { order: Some(order), ..Default::default() }]);
    let mut said = engine.local()?.build_image(asked).await?.into_inner();
    while let Some(event) = said.message().await? {
        if event.event() == BuildEvent::Files {
            return Err(Fault::failed("cannot mount the build context as an overlay; `dmesg` on the host shows the reason"));
        }
        if let Some(image) = event.image {
            names.iter().for_each(|name| tell(engine, "tag", &image.id, &name.familiar()));
            return Ok(image);
        }
        progress.say(event).await;
    }
    Err(Fault::failed("the daemon ended the build without a result"))
}

/// A Dockerfile or the like among the files that were sent; none when it is not there. No link leads out of them.
pub(super) fn text(folder: &Path, name: &str) -> Result<Option<String>, Fault> {
    let unread = |error: io::Error| Fault::bad(format!("{name} cannot be read: {error}"));
    let path = match fs::canonicalize(folder.join(name.trim_start_matches('/'))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        path => path.map_err(unread)?,
    };
    if !path.starts_with(fs::canonicalize(folder).map_err(unread)?) || !path.is_file() {
        return Err(Fault::bad(format!("{name} is no file within the build context")));
    }
    let mut bytes = Vec::new();
    if File::open(path).and_then(|file| file.take(SPEC_BYTES as u64).read_to_end(&mut bytes)).map_err(unread)? == SPEC_BYTES {
        return Err(Fault::bad(format!("{name} has more than {} KiB", SPEC_BYTES >> 10)));
    }
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Billionths of a processor.
pub(super) fn nano_cpus(quota: Option<u64>, period: Option<u64>) -> u64 {
    quota.unwrap_or_default().saturating_mul(1_000_000_000) / period.filter(|period| *period > 0).unwrap_or(PERIOD)
}

/// What docker's builders can do and ours cannot.
pub(super) fn lacking(what: &str, instead: &str) -> Fault {
    Fault::refused(format!("the cluster's builder does not support {what}: {instead}"))
}

/// What work says. It goes on while that is read, and ends when nobody reads any more.
pub(super) fn while_read<T, F>(work: impl FnOnce(mpsc::Sender<T>) -> F) -> BoxStream<'static, T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (say, mut said) = mpsc::channel(WAITING);
    let working = stream::once(work(say)).filter_map(|()| std::future::ready(None));
    stream::select(stream::poll_fn(move |context| said.poll_recv(context)), working).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_dockerfile_is_read_outside_of_the_files() {
        let (folder, outside) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        fs::write(folder.path().join("real"), "FROM a").unwrap();
        std::os::unix::fs::symlink("real", folder.path().join("near")).unwrap();
        std::os::unix::fs::symlink(outside.path(), folder.path().join("far")).unwrap();
        assert_eq!(["near", "none"].map(|name| text(folder.path(), name)), [Ok(Some("FROM a".to_owned())), Ok(None)]);
        assert!(["far", "..", "."].iter().all(|name| text(folder.path(), name).is_err()));
    }
}
