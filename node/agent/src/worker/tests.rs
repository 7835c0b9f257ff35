//! Tests of the worker in isolation, with a full disk, many tasks, and an agent that stops at
//! arbitrary moments.

mod health;

use std::fs::OpenOptions;
use std::path::Path;

use cluster_fake_runtime::FakeRuntime;
use cluster_types::{ContainerSpec, DesiredState, ServiceId, TaskAssignment, TaskSpec, TaskState};
use proptest::prelude::*;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::SystemClock;

fn wanted(number: u128, desired: DesiredState) -> Arc<TaskAssignment> {
    let container = ContainerSpec { image: "fake/sleep".to_owned(), ..ContainerSpec::default() };
    Arc::new(TaskAssignment {
        task: TaskId::from_bits(number),
        service: ServiceId::from_bits(1),
        service_name: "web".to_owned(),
        slot: 1,
        desired,
        spec: Arc::new(TaskSpec { container, ..TaskSpec::default() }),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        generations: [].into(),
        replicated: Vec::new(),
        is_autoscaled: false,
    })
}

fn full(tasks: impl IntoIterator<Item = Arc<TaskAssignment>>) -> WorkerCommand {
    WorkerCommand::Assign(SyncUpdate { full: true, put: tasks.into_iter().collect(), remove: Vec::new() })
}

struct Running {
    commands: mpsc::Sender<WorkerCommand>,
    task_store: Arc<Mutex<TaskStore>>,
    reports: Arc<ReportQueue>,
    stop: CancellationToken,
    worker: AbortOnDropHandle<()>,
}

impl Running {
    async fn start(directory: &Path, runtime: &Arc<FakeRuntime>) -> Self {
        let reports = Arc::new(ReportQueue::default());
        let worker = Worker::new(WorkerConfig {
            node: NodeId::from_bits(1),
            runtime: Arc::clone(runtime) as Arc<dyn Runtime>,
            clock: Arc::new(SystemClock::default()),
            reports: Arc::clone(&reports),
            task_store: TaskStore::open(directory).unwrap().task_store,
            boot_id: "boot".to_owned(),
        })
        .await;
        let task_store = Arc::clone(worker.task_store.as_ref().unwrap());
        let (commands, heard) = mpsc::channel(8);
        let stop = CancellationToken::new();
        let worker = AbortOnDropHandle::new(tokio::spawn(worker.run(heard, stop.clone())));
        Self { commands, task_store, reports, stop, worker }
    }

    async fn send(&self, command: WorkerCommand) {
        self.commands.send(command).await.unwrap();
    }

    fn write_counters(&self) -> crate::task_store::WriteCounters {
        self.task_store.lock().unwrap().asked
    }

    async fn end(self) {
        self.stop.cancel();
        self.worker.await.unwrap();
    }
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let looking = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), looking).await.unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
}

#[tokio::test]
async fn a_full_disk_blocks_task_starts_but_not_stops() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let worker = Running::start(directory.path(), &runtime).await;
    worker.send(full([wanted(1, DesiredState::Running)])).await;
    eventually("the first runs", || runtime.running().len() == 1).await;
    let full_disk = OpenOptions::new().read(true).write(true).open("/dev/full").unwrap();
    let disk = worker.task_store.lock().unwrap().swap_file(full_disk).unwrap();
    worker.send(full([wanted(1, DesiredState::Shutdown), wanted(2, DesiredState::Running)])).await;
    eventually("the first is stopped", || runtime.running().is_empty()).await;
    let before = worker.write_counters().failed;
    eventually("the write is retried", || worker.write_counters().failed > before + 1).await;
    assert!(!runtime.has(TaskId::from_bits(2)), "a container was created for an unsaved assignment");
    worker.task_store.lock().unwrap().swap_file(disk);
    eventually("the second runs once there is space", || runtime.running() == [TaskId::from_bits(2)]).await;
    worker.end().await;
    let known = TaskStore::open(directory.path()).unwrap().task_store.contents().tasks.clone();
    assert_eq!(known[&TaskId::from_bits(1)].memory.status.state, TaskState::Shutdown);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_for_a_thousand_assignments_are_batched() {
    const TASKS: u128 = 1000;
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let worker = Running::start(directory.path(), &runtime).await;
    worker.send(full((0..TASKS).map(|number| wanted(number, DesiredState::Running)))).await;
    eventually("all run", || runtime.running().len() == 1000).await;
    eventually("all statuses are taken", || worker.reports.take(usize::MAX).is_empty()).await;
    let asked = worker.write_counters();
    assert!(asked.durable < 1000, "the writes are not grouped");
    assert!(asked.durable >= 2, "assignments and starts must reach the disk first");
    worker.end().await;
}

#[tokio::test]
async fn tasks_waiting_for_their_image_do_not_block_other_tasks() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let worker = Running::start(directory.path(), &runtime).await;
    let slow = |number| {
        let mut assignment = (*wanted(number, DesiredState::Running)).clone();
        let container = ContainerSpec { image: "fake/slow".to_owned(), ..ContainerSpec::default() };
        assignment.spec = Arc::new(TaskSpec { container, ..TaskSpec::default() });
        Arc::new(assignment)
    };
    worker.send(full((1..=50).map(slow).chain([wanted(99, DesiredState::Running)]))).await;
    eventually("the task whose image is present runs", || runtime.running() == [TaskId::from_bits(99)]).await;
    worker.end().await;
}

/// Runs rounds without the worker's loop until no job is left.
async fn settle(worker: &mut Worker) {
    worker.round().await;
    while let Some(finished) = worker.jobs.join_next().await {
        worker.handle_job_result(finished);
        worker.round().await;
    }
}

async fn new_worker(task_store: TaskStore, runtime: &Arc<FakeRuntime>) -> Worker {
    let (runtime, clock) = (Arc::clone(runtime) as Arc<dyn Runtime>, Arc::new(SystemClock::default()));
    Worker::new(WorkerConfig { node: NodeId::from_bits(1), runtime, clock, reports: Arc::default(), task_store, boot_id: String::new() })
        .await
}

#[tokio::test]
async fn a_resync_recovers_from_a_lost_runtime_event() {
    let runtime = Arc::new(FakeRuntime::new());
    let mut worker = new_worker(TaskStore::in_memory(), &runtime).await;
    let task = TaskId::from_bits(1);
    worker.handle_command(full([wanted(1, DesiredState::Running)]));
    settle(&mut worker).await;
    runtime.lose_silently(task);
    settle(&mut worker).await;
    assert_eq!(worker.held[&task].memory.status.state, TaskState::Running);
    worker.mark_all_stale();
    settle(&mut worker).await;
    assert_eq!(worker.held[&task].memory.status.state, TaskState::Failed);
}

#[tokio::test]
async fn an_assignment_is_synced_before_its_container_is_created() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let mut worker = new_worker(TaskStore::open(directory.path()).unwrap().task_store, &runtime).await;
    worker.handle_command(full([wanted(1, DesiredState::Ready)]));
    worker.round().await;
    assert_eq!(worker.task_store.as_ref().unwrap().lock().unwrap().asked.durable, 1);
    assert!(!runtime.has(TaskId::from_bits(1)));
    assert_eq!(TaskStore::open(directory.path()).unwrap().task_store.contents().tasks.len(), 1);
}

#[tokio::test]
async fn a_write_that_panicked_is_retried_before_any_action() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let mut worker = new_worker(TaskStore::open(directory.path()).unwrap().task_store, &runtime).await;
    worker.round().await;
    worker.task_store.as_ref().unwrap().lock().unwrap().asked.panics = 1;
    worker.handle_command(full([wanted(1, DesiredState::Running)]));
    worker.round().await;
    assert!(!runtime.has(TaskId::from_bits(1)) && worker.jobs.is_empty(), "no container may be created for an unsaved assignment");
    // The next round retries the write and the task.
    worker.ready.insert(TaskId::from_bits(1));
    worker.round().await;
    let known = TaskStore::open(directory.path()).unwrap().task_store.contents().tasks.clone();
    assert!(known.contains_key(&TaskId::from_bits(1)), "the worker acted on an unsaved assignment");
    settle(&mut worker).await;
    assert!(runtime.has(TaskId::from_bits(1)));
}

#[tokio::test]
async fn an_interrupted_removal_resumes_without_managers() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let mut worker = new_worker(TaskStore::open(directory.path()).unwrap().task_store, &runtime).await;
    worker.handle_command(full([wanted(1, DesiredState::Running)]));
    settle(&mut worker).await;
    worker.handle_command(full([]));
    // After only one round, the agent crashes while the container is being stopped.
    worker.round().await;
    drop(worker);
    assert_eq!(runtime.running(), [TaskId::from_bits(1)]);
    let mut worker = new_worker(TaskStore::open(directory.path()).unwrap().task_store, &runtime).await;
    settle(&mut worker).await;
    assert!(!runtime.has(TaskId::from_bits(1)) && worker.held.is_empty());
}

/// Repeatedly starts a worker, sends it assignments and stops it after the given number of
/// microseconds.
async fn run_with_restarts(ends_after: &[u16], last: DesiredState) {
    let directory = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    for (round, micros) in ends_after.iter().enumerate() {
        let worker = Running::start(directory.path(), &runtime).await;
        let desired = if round == 0 { DesiredState::Ready } else { DesiredState::Running };
        worker.send(full((0..5).map(|number| wanted(number, desired)))).await;
        tokio::time::sleep(Duration::from_micros(u64::from(*micros))).await;
        worker.end().await;
    }
    let worker = Running::start(directory.path(), &runtime).await;
    worker.send(full((0..5).map(|number| wanted(number, DesiredState::Running)))).await;
    eventually("all run", || runtime.running().len() == 5).await;
    for number in 0..5 {
        assert_eq!(runtime.starts(TaskId::from_bits(number)), 1, "task {number} was started twice");
    }
    worker.send(full((0..5).map(|number| wanted(number, last)))).await;
    eventually("all stop", || runtime.running().is_empty()).await;
    worker.end().await;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn an_agent_restarted_at_any_moment_starts_each_container_once(
        ends_after in prop::collection::vec(0_u16..3000, 0..6),
        last in prop::sample::select(vec![DesiredState::Shutdown, DesiredState::Remove]),
    ) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(run_with_restarts(&ends_after, last));
    }
}
