//! Moves the directories of volumes into or out of the pool.
//!
//! A volume's entry is exchanged with `.converting-NAME` in one step, when the copy is complete and durable. Whatever has
//! that name, the unfinished copy or the old data, can therefore be deleted at any time.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use cluster_runtime::fence::PoolPath;
use cluster_runtime::{Runtime as _, remove_tree};
use cluster_snapshots::{Mirror, Pool};
use cluster_types::standby::{Direction, Order};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::host::{Host, set_name};
use crate::links;

/// The space that a copy leaves free.
const RESERVE_BYTES: u64 = 512 << 20;

/// The copies of a set's volumes whose first pass is complete.
#[derive(Default)]
pub(crate) struct Conversion {
    mirrors: BTreeMap<String, Mirror>,
    direction: Option<Direction>,
}

impl Conversion {
    /// Copies the volumes that are not where `direction` leads.
    pub(crate) async fn copy(&mut self, host: &Host, pool: &Pool, order: &Order, direction: Direction) -> anyhow::Result<()> {
        if self.direction.replace(direction) != Some(direction) {
            self.mirrors.clear();
        }
        self.mirrors.retain(|name, _| order.set.volumes.contains_key(name));
        for (name, member) in &order.set.volumes {
            host.runtime.check_generation(name, member.generation)?;
            if self.mirrors.contains_key(name) {
                continue;
            }
            host.runtime.discard_volume_directory(name, exchanged(host, name))?;
            if links::is_live(host, order.id, name) != (direction == Direction::IntoPool) {
                self.mirrors.insert(name.clone(), begin(host, pool, order, (name, direction)).await?);
            }
        }
        Ok(())
    }

    /// Completes the copies, and makes them the volumes' directories.
    pub(crate) async fn switch(&mut self, host: &Host, pool: &Pool, order: &Order, direction: Direction) -> anyhow::Result<()> {
        // The daemon may have restarted since the first pass.
        self.copy(host, pool, order, direction).await?;
        while let Some((name, mirror)) = self.mirrors.pop_first() {
            let check_unused = || match host.runtime.remaining_volume_user(&name) {
                Some(container) => bail!("the container {container} uses volume {name}"),
                None => Ok(()),
            };
            check_unused()?;
            let source = || host.runtime.volume_directories().stable_inode(&name);
            let before = source()?;
            mirror.finish().await?;
            if direction == Direction::IntoPool {
                let place = PoolPath::live(&set_name(order.id), &name);
                fs::rename(staging(pool, order, &name), host.volumes().join(place.relative()))?;
                pool.set(order.id.bits()).sync().await?;
                symlink(place.relative(), exchanged(host, &name))?;
            }
            let _entries = host.runtime.lock_volume_entries().await;
            check_unused()?;
            anyhow::ensure!(source()? == before, "volume {name} was replaced during its conversion");
            renameat_with(CWD, exchanged(host, &name), CWD, host.volumes().join(&name), RenameFlags::EXCHANGE)?;
            File::open(host.volumes())?.sync_all()?;
            host.runtime.discard_volume_directory(&name, exchanged(host, &name))?;
        }
        Ok(())
    }

    /// Deletes the copies outside the pool that were not completed.
    pub(crate) fn discard(&mut self, host: &Host, order: &Order) -> io::Result<()> {
        *self = Self::default();
        order.set.volumes.keys().try_for_each(|name| host.runtime.discard_volume_directory(name, exchanged(host, name)))
    }
}

/// Runs the first pass for a volume.
async fn begin(host: &Host, pool: &Pool, order: &Order, (name, direction): (&str, Direction)) -> anyhow::Result<Mirror> {
    let (mut set, mount_point) = (pool.set(order.id.bits()), host.permit(order.id).with_extension("source"));
    let target = if direction == Direction::IntoPool { staging(pool, order, name) } else { exchanged(host, name) };
    let mirror = Mirror::scan(host.volumes().join(name), target.clone(), mount_point).await?;
    if direction == Direction::OutOfPool {
        mirror.check_space(host.volumes(), RESERVE_BYTES)?;
        return mirror.begin().await.map(|()| mirror).map_err(Into::into);
    }
    if !set.live().exists() {
        set.create().await?;
    }
    let leftovers = [target, set.live().join(name)];
    let removal = move || leftovers.iter().filter(|path| path.exists()).try_for_each(|path| remove_tree(path));
    cluster_async::spawn_blocking(removal).await?.context("cannot delete an earlier copy")?;
    pool.reserve(mirror.bytes() + mirror.bytes() / 10 + RESERVE_BYTES).await?;
    mirror.begin().await?;
    Ok(mirror)
}

fn exchanged(host: &Host, name: &str) -> PathBuf {
    host.volumes().join(format!(".converting-{name}"))
}

fn staging(pool: &Pool, order: &Order, name: &str) -> PathBuf {
    pool.set(order.id.bits()).live().join(format!(".converting-{name}"))
}
