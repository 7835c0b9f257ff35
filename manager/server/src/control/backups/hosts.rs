//! Reaches the copies of a repository on the cluster's own hosts, and keeps them complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb::RepositoryFile;
use cluster_api::pb::backup_job::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{File, MirroredStore, RemoteStore, Store};
use cluster_decide::storage::backup::{absent_holders, choose_holders, have_all_backups, is_known, was_recovered};
use cluster_state::View;
use cluster_types::backup::{Operation, RepositoryStep};
use cluster_types::{Change, NamedKind, NodeId, NodeState, ObjectKey};
use futures::future::join_all;

use super::failed;
use super::repository::Location;
use super::run::Run;
use crate::control::backup_process;
use crate::control::explain::hostname;

type Copies = BTreeMap<NodeId, Arc<RemoteStore>>;

/// Returns the copies that can be reached, for reading.
pub(super) async fn connect(run: &Run, location: &Location) -> Result<Arc<dyn Store>, ApiError> {
    find_copies(run, location).await?;
    run.control.core.wait_for_reconnects(&Vec::from_iter(location.record(&run.view()).holders)).await;
    Ok(Arc::new(mirror(&connect_holders(run, location).await?)))
}

/// Returns the copies that should exist, for writing. They are completed first, and then the copies
/// on other nodes are deleted.
pub(super) async fn prepare(run: &Run, location: &Location) -> Result<Arc<dyn Store>, ApiError> {
    find_copies(run, location).await?;
    run.control.core.wait_for_reconnects(&Vec::from_iter(location.record(&run.view()).holders)).await;
    let chosen = choose_holders(&run.view(), &location.record(&run.view()), &run.failed_holders.nodes());
    if chosen.is_empty() {
        return Err(failed("no other host is ready to store the backup").hint("check the nodes: cluster node ls"));
    }
    forget_removed_holders(run, location).await?;
    adopt_unknown_copy(run, location, &chosen).await?;
    if was_recovered(&run.view()) {
        record_copies(run, location, Vec::from_iter(chosen.iter().copied())).await?;
    }
    let mut copies = if location.record(&run.view()).holders.is_empty() { Copies::new() } else { connect_holders(run, location).await? };
    let is_whole = have_all_backups(&run.view(), &location.record(&run.view()), &copies.keys().copied().collect());
    let (existing, mut outcomes) = (mirror(&copies), Vec::new());
    // Only recorded backups are copied, so an outdated list must be read before any copy is deleted.
    if is_list_outdated(run, location, &existing).await? {
        location.read_list(run, Arc::new(mirror(&copies))).await?;
    }
    // A host with a full disk fails the backup, but must not keep the earlier ones from reaching another host.
    for node in chosen {
        outcomes.push(complete_copy(run, location, &existing, node, copies.remove(&node)).await.map(|copy| Some((node, copy?))));
    }
    let wanted: Copies = outcomes.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
    if wanted.is_empty() {
        return Err(failed("no other host can store the backup, because they have an earlier repository of it"));
    }
    record_complete(run, location, wanted.keys().copied().filter(|_| is_whole).collect()).await?;
    // A copy on a host that is down may have backups that the others lack, and stays on record.
    if let Ok(_unread) = run.control.backups.readers.get(location.name()).try_write_owned() {
        for (node, copy) in copies {
            location.step(run, RepositoryStep::Holder(node, false)).await?;
            copy.destroy().await.map_err(failed)?;
        }
    }
    Ok(Arc::new(mirror(&wanted)))
}

/// Records which copies have all backups. Every other copy misses the writes that follow.
async fn record_complete(run: &Run, location: &Location, complete: BTreeSet<NodeId>) -> Result<(), ApiError> {
    let record = location.record(&run.view());
    let ends_failure = record.failure(Operation::Copy).is_some() && complete == choose_holders(&run.view(), &record, &BTreeSet::new());
    if record.complete != complete || ends_failure { location.step(run, RepositoryStep::Complete(complete)).await } else { Ok(()) }
}

/// Returns whether the copies may have backups that the record lacks. A host that was down during a recovery
/// can bring such backups at any later time.
async fn is_list_outdated(run: &Run, location: &Location, copies: &MirroredStore) -> Result<bool, ApiError> {
    let record = location.record(&run.view());
    if record.key.is_some() && !was_recovered(&run.view()) {
        return Ok(false);
    }
    Ok(copies.list(RepositoryFile::FileSnapshot).await.map_err(failed)?.keys().any(|id| !is_known(&record, id)))
}

/// Gives a node all that the `existing` copies have, and records it as a holder. Returns `None` if the
/// node has another repository.
async fn complete_copy(
    run: &Run,
    location: &Location,
    existing: &MirroredStore,
    node: NodeId,
    connected: Option<Arc<RemoteStore>>,
) -> Result<Option<Arc<RemoteStore>>, ApiError> {
    let record = location.record(&run.view());
    let (snapshots, is_new) = (record.backups.iter().map(|backup| backup.id.as_str()).collect(), !record.holders.contains(&node));
    let copy = match connected {
        Some(copy) => copy,
        None => connect_node(run, location, node).await?,
    };
    let mut is_fresh = false;
    if is_new {
        let found = config(copy.as_ref()).await?;
        if found.is_some() && found != config(existing).await? {
            let reason = describe_other_repository(run, location, node);
            run.failed_holders.add(node, &reason);
            run.warn(reason).await;
            return Ok(None);
        }
        // The index of an outdated copy may name packs that were pruned, so it stays only if it is needed.
        is_fresh = found.is_none() || !has_only_copy(copy.as_ref(), existing, &snapshots).await?;
        if is_fresh {
            copy.destroy().await.map_err(failed)?;
        }
    }
    run.activity(format!("completing the copy on {}", hostname(&run.view(), node)));
    if let Err(error) = existing.complete(copy.as_ref(), &snapshots).await {
        if is_fresh {
            // Nothing else would free this space. The first error says more than one of the deletion.
            let _ = copy.destroy().await;
        }
        return Err(failed(error));
    }
    if is_new {
        location.step(run, RepositoryStep::Holder(node, true)).await?;
    }
    Ok(Some(copy))
}

/// Returns whether `copy` has one of the recorded snapshots that the `others` lack.
async fn has_only_copy(copy: &dyn Store, others: &dyn Store, recorded: &BTreeSet<&str>) -> Result<bool, ApiError> {
    let (own, elsewhere) =
        tokio::try_join!(copy.list(RepositoryFile::FileSnapshot), others.list(RepositoryFile::FileSnapshot)).map_err(failed)?;
    Ok(recorded.iter().any(|id| own.contains_key(*id) && !elsewhere.contains_key(*id)))
}

/// Looks for copies on all hosts if the record may name the wrong ones. The copies may have moved since a
/// recovered state was saved, and a host that leaves and joins again keeps its copies as another node.
async fn find_copies(run: &Run, location: &Location) -> Result<(), ApiError> {
    let record = location.record(&run.view());
    if record.holders.is_empty() || (record.key.is_some() && record.holders.iter().any(|node| run.view().node(*node).is_some())) {
        return Ok(());
    }
    let nodes = Vec::from_iter(run.view().nodes().map(|node| node.id));
    run.control.core.wait_for_reconnects(&nodes).await;
    record_copies(run, location, nodes).await
}

/// Records those of the `nodes` as holders that have backups in the same repository.
async fn record_copies(run: &Run, location: &Location, mut nodes: Vec<NodeId>) -> Result<(), ApiError> {
    let (view, record) = (run.view(), location.record(&run.view()));
    nodes.retain(|node| is_ready(&view, *node) && !record.holders.contains(node));
    if nodes.is_empty() {
        return Ok(());
    }
    let mut known = mirror(&connect_ready(run, location, &record.holders).await);
    let may_have_moved = record.key.is_none() && known.0.len() == record.holders.iter().filter(|node| view.node(**node).is_some()).count();
    for node in nodes {
        let copy = connect_node(run, location, node).await?;
        let stored = copy.list(RepositoryFile::FileSnapshot).await.map_err(failed)?;
        if stored.is_empty() {
            continue;
        }
        let is_same_repository = match config(&known).await? {
            Some(own) => config(copy.as_ref()).await? == Some(own),
            None => may_have_moved || record.backups.iter().any(|backup| stored.contains_key(&backup.id)),
        };
        if is_same_repository {
            location.step(run, RepositoryStep::Holder(node, true)).await?;
            known.0.push(copy);
        }
    }
    Ok(())
}

/// Continues a repository that one of the `chosen` hosts has, if the state knows of none.
async fn adopt_unknown_copy(run: &Run, location: &Location, chosen: &BTreeSet<NodeId>) -> Result<(), ApiError> {
    let (record, mut first) = (location.record(&run.view()), None);
    for node in chosen.iter().filter(|_| record.holders.is_empty() && record.key.is_none()) {
        let Some(found) = config(connect_node(run, location, *node).await?.as_ref()).await? else { continue };
        if *first.get_or_insert_with(|| found.clone()) == found {
            location.step(run, RepositoryStep::Holder(*node, true)).await?;
        }
    }
    Ok(())
}

/// Returns the config file, which all copies of a repository share, and no other repository has.
async fn config(store: &dyn Store) -> Result<Option<Bytes>, ApiError> {
    store.get(&File::new(RepositoryFile::FileConfig, "").map_err(failed)?, None).await.map_err(failed)
}

fn describe_other_repository(run: &Run, Location { target, subject }: &Location, node: NodeId) -> String {
    let (host, path) = (hostname(&run.view(), node), subject.path());
    format!(
        "{host} gets no copy, because it has earlier backups of {subject}; restic can read them in backups/{target}/{path} in its \
         data directory, and you can move or delete them there"
    )
}

/// Drops the holders that have left the cluster. If none remains, the backups are lost and the record
/// is removed, so that a new repository can be created.
async fn forget_removed_holders(run: &Run, location: &Location) -> Result<(), ApiError> {
    let view = run.view();
    let holders = location.record(&view).holders;
    let removed: Vec<&NodeId> = holders.iter().filter(|node| view.node(**node).is_none()).collect();
    match view.named_by_name(NamedKind::BackupRepository, &location.name()) {
        Some(record) if !removed.is_empty() && removed.len() == holders.len() => {
            run.warn(format!("the earlier backups of {} are lost, because all hosts that stored them were removed", location.subject))
                .await;
            run.propose(vec![Change::Remove { key: ObjectKey::Named(record.id), expect: None }]).await?;
        }
        _ => {
            for node in removed {
                location.step(run, RepositoryStep::Holder(*node, false)).await?;
            }
        }
    }
    Ok(())
}

/// Connects to the holders that are ready. Fails if only hosts that are out of reach can have the backups.
async fn connect_holders(run: &Run, location: &Location) -> Result<Copies, ApiError> {
    let (view, record) = (run.view(), location.record(&run.view()));
    let (copies, absent) = (connect_ready(run, location, &record.holders).await, absent_holders(&view, &record));
    let needed = if copies.is_empty() {
        Vec::from_iter(record.holders)
    } else if !absent.is_empty() && !record.backups.is_empty() && config(&mirror(&copies)).await?.is_none() {
        absent
    } else {
        return Ok(copies);
    };
    if needed.iter().all(|node| view.node(*node).is_none()) {
        let error = failed(format!("all hosts that stored the backups of {} were removed", location.subject));
        return Err(error.hint("have one of them join the cluster again, with its directory `backups`"));
    }
    let hosts = needed.iter().map(|node| hostname(&view, *node)).collect::<Vec<_>>().join(", ");
    let error = failed(format!("none of the hosts that store the backups of {} can be reached: {hosts}", location.subject));
    Err(error.hint("start one of them, or give up those backups by removing the hosts: cluster node rm --force HOST"))
}

async fn connect_ready(run: &Run, location: &Location, nodes: &BTreeSet<NodeId>) -> Copies {
    let ready: Vec<NodeId> = nodes.iter().copied().filter(|node| is_ready(&run.view(), *node)).collect();
    let outcomes = join_all(ready.iter().map(|node| connect_node(run, location, *node))).await;
    ready.into_iter().zip(outcomes).filter_map(|(node, copy)| Some((node, copy.ok()?))).collect()
}

fn is_ready(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

async fn connect_node(run: &Run, location: &Location, node: NodeId) -> Result<Arc<RemoteStore>, ApiError> {
    let job = pb::BackupJob { what: Some(What::Serve(format!("{}/{}", location.target, location.subject.path()))), ..Default::default() };
    let process = backup_process::start(&run.control, node, job, Vec::new()).await?;
    let failed_holders = run.failed_holders.clone();
    Ok(Arc::new(RemoteStore::new(&hostname(&run.view(), node), process, move |reason| failed_holders.add(node, reason))))
}

fn mirror(copies: &Copies) -> MirroredStore {
    MirroredStore(copies.values().map(|copy| Arc::clone(copy) as _).collect())
}
