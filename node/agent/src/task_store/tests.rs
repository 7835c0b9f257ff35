//! Tests of the task store with torn tails, flipped bits and failed writes.

use std::fs;
use std::sync::Arc;

use cluster_task::TaskMemory;
use cluster_types::{DesiredState, ServiceId, TaskAssignment, TaskId, TaskSpec, TaskState};
use proptest::prelude::*;

use super::*;

fn assigned(number: u128) -> Record {
    Record::Assigned(Arc::new(TaskAssignment {
        task: TaskId::from_bits(number),
        service: ServiceId::from_bits(1),
        service_name: "web".to_owned(),
        slot: 1,
        desired: DesiredState::Running,
        spec: Arc::new(TaskSpec::default()),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        generations: [].into(),
        replicated: Vec::new(),
        is_autoscaled: false,
    }))
}

fn remembered(number: u128, state: TaskState) -> Record {
    let mut memory = TaskMemory::default();
    memory.status.state = state;
    Record::Remembered(TaskId::from_bits(number), Box::new(memory))
}

fn record() -> impl Strategy<Value = Record> {
    let task = || 0_u128..4;
    prop_oneof![
        task().prop_map(assigned),
        (task(), prop::sample::select(TaskState::ALL.to_vec())).prop_map(|(number, state)| remembered(number, state)),
        task().prop_map(|number| Record::Unassigned(TaskId::from_bits(number))),
        task().prop_map(|number| Record::Forgotten(TaskId::from_bits(number))),
        prop::collection::vec("[a-z]{1,9}:4740", 0..3).prop_map(Record::Managers),
        (0..9_u64, 0..9_u64).prop_map(|(incarnation, term)| Record::Fence(incarnation, term)),
        "[a-f0-9]{8}".prop_map(Record::Boot),
    ]
}

fn reopened(directory: &Path) -> (StoreContents, bool) {
    let opened = TaskStore::open(directory).unwrap();
    (opened.task_store.contents().clone(), opened.damaged.is_some())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn written_records_are_restored_on_reopen(batches in prop::collection::vec(prop::collection::vec(record(), 0..4), 0..6)) {
        let directory = tempfile::tempdir().unwrap();
        let mut task_store = TaskStore::open(directory.path()).unwrap().task_store;
        for batch in &batches {
            task_store.append(batch, false).unwrap();
        }
        prop_assert_eq!(reopened(directory.path()), (task_store.contents().clone(), false));
    }
}

#[test]
fn the_task_store_of_each_earlier_version_is_read() {
    for written in cluster_golden::golden_paths("ledger") {
        let (records, intact) = file::parse(&fs::read(&written).unwrap()).unwrap_or_else(|| panic!("{}", written.display()));
        assert!(records.iter().any(|record| matches!(record, Record::Assigned(_))));
        assert_eq!(intact as u64, fs::metadata(&written).unwrap().len());
    }
}

#[test]
fn a_write_torn_at_any_byte_drops_only_the_last_record() {
    let directory = tempfile::tempdir().unwrap();
    let mut task_store = TaskStore::open(directory.path()).unwrap().task_store;
    task_store.append(&[assigned(1)], true).unwrap();
    let before = task_store.contents().clone();
    let path = directory.path().join("ledger");
    let intact = usize::try_from(fs::metadata(&path).unwrap().len()).unwrap();
    task_store.append(&[assigned(2)], true).unwrap();
    let bytes = fs::read(&path).unwrap();
    let (whole, _) = file::parse(&bytes[..intact]).unwrap();
    for length in intact..bytes.len() {
        let cut = &bytes[..length];
        let zeros = [cut, &vec![0; bytes.len() - length + 100]].concat();
        for torn in [cut, &zeros] {
            assert_eq!(file::parse(torn), Some((whole.clone(), intact)), "torn at {length} of {}", bytes.len());
        }
    }
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    assert_eq!(reopened(directory.path()), (before, false));
}

#[test]
fn a_file_corrupted_before_intact_records_is_quarantined() {
    let directory = tempfile::tempdir().unwrap();
    let mut task_store = TaskStore::open(directory.path()).unwrap().task_store;
    task_store.append(&[assigned(1), assigned(2), Record::Fence(1, 1)], true).unwrap();
    let path = directory.path().join("ledger");
    let intact = fs::read(&path).unwrap();
    for position in [0, 20, intact.len() / 2] {
        let mut bytes = intact.clone();
        bytes[position] ^= 0x40;
        fs::write(&path, &bytes).unwrap();
        let (contents, damaged) = reopened(directory.path());
        assert!(damaged && contents == StoreContents::default(), "a flipped bit at {position} was not detected");
        assert_eq!(fs::read(directory.path().join("ledger.damaged")).unwrap(), bytes);
    }
}

#[test]
fn the_file_size_stays_bounded_over_many_appends() {
    let directory = tempfile::tempdir().unwrap();
    let mut task_store = TaskStore::open(directory.path()).unwrap().task_store;
    let batch: Vec<Record> = (0..50).map(assigned).collect();
    for _ in 0..200 {
        task_store.append(&batch, false).unwrap();
    }
    assert!(fs::metadata(directory.path().join("ledger")).unwrap().len() < 2 * CHECKPOINT_MIN_BYTES);
    assert_eq!(reopened(directory.path()).0.tasks.len(), 50);
}

#[test]
fn a_write_that_fails_leaves_an_intact_task_store() {
    let directory = tempfile::tempdir().unwrap();
    let mut task_store = TaskStore::open(directory.path()).unwrap().task_store;
    task_store.append(&[assigned(1)], true).unwrap();
    let writable = task_store.swap_file(fs::File::open(directory.path().join("ledger")).unwrap()).unwrap();
    assert!(task_store.append(&[assigned(2)], true).is_err());
    assert_eq!(task_store.contents().tasks.len(), 1, "a failed write must not change the contents");
    task_store.swap_file(writable);
    task_store.append(&[assigned(3)], true).unwrap();
    let (contents, damaged) = reopened(directory.path());
    assert_eq!((contents.tasks.keys().map(|task| task.bits()).collect::<Vec<_>>(), damaged), (vec![1, 3], false));
}
