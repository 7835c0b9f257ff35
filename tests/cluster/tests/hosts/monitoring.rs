//! Runs the scripts in `tests/monitoring` that need other programs. Each checks its own steps.

use std::process::Command;

#[track_caller]
fn assert_succeeds(script: &str, arguments: &[&str]) {
    let path = format!("{}/../monitoring/{script}", env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(path).args(arguments).env("CLUSTER_BIN", cluster_lab::binary()).status();
    assert!(status.as_ref().is_ok_and(|status| status.success()), "{script}: {status:?}");
}

#[test]
fn each_fault_sends_one_message_to_real_receivers() {
    assert_succeeds("alerts", &["--quick"]);
}

#[test]
fn the_general_pages_of_the_dashboard_work_in_a_browser() {
    assert_succeeds("dashboard", &["--quick"]);
}

#[test]
fn the_dashboard_works_in_a_browser() {
    assert_succeeds("dashboard", &[]);
}
