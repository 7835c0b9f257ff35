//! Measures TCP connect times between containers, both directly and through service VIPs, and from
//! outside the host through a published port. Direct and VIP connections alternate so that
//! background load affects both equally.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns};

use super::BenchConfig;
use super::services::{self, BACKEND_COUNT, PUBLISHED_PORT, TARGET_PORT};
use super::testbed::{HOST_ADDRESS, Testbed};
use cluster_network::NetworkError;

/// The number of connections of each kind in one batch.
const CONNECTS_PER_BATCH: usize = 50;

/// The measured connect times.
#[derive(Debug, Default)]
pub(super) struct ConnectTimes {
    pub(super) direct: Vec<Duration>,
    pub(super) service: Vec<Duration>,
    pub(super) published: Vec<Duration>,
}

/// Measures all kinds of connections.
pub(super) async fn measure(stage: &Testbed, plan: BenchConfig) -> Result<ConnectTimes, NetworkError> {
    for backend in &stage.backends {
        serve(backend).await?;
    }
    let mut times = ConnectTimes::default();
    while times.published.len() < plan.connections {
        let done = times.published.len();
        let count = CONNECTS_PER_BATCH.min(plan.connections - done);
        let pairs: Vec<SocketAddr> = (done..done + count).flat_map(|number| target_pair(number, plan)).collect();
        let both = connect(stage.client.clone(), pairs).await?;
        times.direct.extend(both.iter().step_by(2));
        times.service.extend(both.iter().skip(1).step_by(2));
        times.published.extend(connect(stage.outside.clone(), vec![(HOST_ADDRESS, PUBLISHED_PORT).into(); count]).await?);
    }
    Ok(times)
}

/// Returns the address of a backend and the VIP of a service.
fn target_pair(number: usize, plan: BenchConfig) -> [SocketAddr; 2] {
    let number = u32::try_from(number).unwrap_or_default();
    // The multiplier is prime so that every service is used once before any is repeated.
    let service = number.wrapping_mul(7919) % plan.services.max(1);
    [(services::container(number % BACKEND_COUNT), TARGET_PORT).into(), (services::vip(service), TARGET_PORT).into()]
}

/// Accepts connections in a network namespace until the runtime shuts down.
async fn serve(netns: &Path) -> Result<(), NetworkError> {
    let step = "listening in a container";
    let listener = in_namespace(netns.to_owned(), move || {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, TARGET_PORT))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    let listener = tokio::net::TcpListener::from_std(listener.await?).map_err(NetworkError::file(step))?;
    cluster_async::spawn(async move { while listener.accept().await.is_ok() {} });
    Ok(())
}

/// Connects from a network namespace to each target in turn, closing each connection immediately.
async fn connect(netns: PathBuf, targets: Vec<SocketAddr>) -> Result<Vec<Duration>, NetworkError> {
    let one = |target: &SocketAddr| {
        let begun = Instant::now();
        drop(TcpStream::connect(target)?);
        Ok(begun.elapsed())
    };
    in_namespace(netns, move || targets.iter().map(one).collect()).await
}

/// Runs `work` on a new thread in a network namespace.
async fn in_namespace<T: Send + 'static>(
    netns: PathBuf,
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, NetworkError> {
    let step = "connecting in a container";
    let (done, result) = tokio::sync::oneshot::channel();
    let enter = move || {
        setns(File::open(&netns)?.as_fd(), CloneFlags::CLONE_NEWNET)?;
        work()
    };
    let thread = std::thread::Builder::new().name("connects".to_owned()).spawn(move || drop(done.send(enter())));
    thread.map_err(NetworkError::file(step))?;
    result.await.map_err(NetworkError::kernel(step))?.map_err(NetworkError::file(step))
}
