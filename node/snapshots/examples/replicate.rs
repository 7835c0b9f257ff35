//! Replicates one set between two pools on this machine, for the benchmark `tests/standby/cost`.
//!
//! `replicate DIRECTORY create BYTES|step|promote` prints the owner's live directory, the length of one transfer, or the
//! standby's live directory.

#![expect(clippy::print_stdout, reason = "the benchmark reads the output")]

use std::error::Error;
use std::path::Path;

use cluster_snapshots::{Pool, SnapshotName, VolumeSet};

/// More than the benchmark writes between two steps.
const HEADROOM_BYTES: u64 = 2 << 30;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [directory, action, size @ ..] = &arguments[..] else { return Err("usage: replicate DIRECTORY create BYTES|step|promote".into()) };
    let pool = Pool::open(&Path::new(directory).join("owner")).await?;
    let (mut owner, mut standby) = (pool.set(1), Pool::open(&Path::new(directory).join("standby")).await?.set(1));
    pool.reserve(HEADROOM_BYTES + size.first().map_or(Ok(0), |size| size.parse())?).await?;
    match action.as_str() {
        "create" => owner.create().await.map(|()| println!("{}", owner.live().display()))?,
        "step" => println!("{}", step(&mut owner, &mut standby).await?),
        "promote" => {
            standby.promote(standby.snapshots()?.pop().ok_or("the standby has no snapshot")?).await?;
            println!("{}", standby.live().display());
        }
        other => return Err(format!("unknown action `{other}`").into()),
    }
    Ok(())
}

async fn step(owner: &mut VolumeSet, standby: &mut VolumeSet) -> Result<u64, Box<dyn Error>> {
    let theirs = standby.snapshots()?;
    let (name, base) = (SnapshotName { pairing: 1, number: theirs.last().map_or(1, |name| name.number + 1) }, owner.common_base(&theirs)?);
    owner.take(name).await?;
    let (output, input) = tokio::net::UnixStream::pair()?;
    let (length, _) = tokio::try_join!(owner.send(name, base, output), standby.receive(name, base, input))?;
    owner.confirm(name).await?;
    Ok(length)
}
