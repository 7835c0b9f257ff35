//! Tests of which data on a simulated disk survives a crash.

use super::*;

fn disk() -> SimDisk {
    SimDisk::new(SeededRng::new(1, 1))
}

#[test]
fn only_synced_data_is_guaranteed_to_survive() {
    let mut lost = 0;
    for salt in 0..20 {
        let disk = SimDisk::new(SeededRng::new(1, salt));
        let file = disk.create("log", 1024).expect("a file");
        file.write_at(0, b"synced").and_then(|()| file.sync()).expect("written");
        file.write_at(512, b"not").expect("written");
        disk.crash(CrashKind::PowerCut);
        assert!(file.sync().is_err(), "its process has ended");
        let bytes = disk.start().open("log").expect("the file").read_all().expect("its bytes");
        assert_eq!(&bytes[..6], b"synced");
        lost += u32::from(&bytes[512..515] != b"not");
    }
    assert!((1..20).contains(&lost), "{lost}");
}

#[test]
fn unsynced_writes_survive_a_process_kill_but_not_a_power_loss() {
    let disk = disk();
    let file = disk.create("log", 4).expect("a file");
    file.write_at(0, b"late").expect("written");
    disk.crash(CrashKind::Kill);
    let read = |disk: &SimDisk| disk.open("log").expect("the file").read_all().expect("its bytes");
    assert_eq!(read(&disk.start()), b"late");
    assert_eq!(read(&disk.durable()), [0; 4]);
}

#[test]
fn a_scheduled_crash_can_occur_between_a_write_and_its_sync() {
    let disk = disk();
    let file = disk.create("log", 4).expect("a file");
    disk.schedule_crash(1, CrashKind::Kill);
    file.write_at(0, b"late").expect("written");
    assert!(file.sync().is_err());
    assert!(!disk.is_alive() && disk.start().is_alive());
}
