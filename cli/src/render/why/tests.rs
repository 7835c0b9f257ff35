//! Snapshot tests of the output of `cluster why`.

use cluster_api::pb;
use cluster_client::diagnose::{Finding, FindingKind, Focus, Investigation, NextStep, Severity};

use super::{object, text};

fn finding(kind: FindingKind, severity: Severity, summary: &str) -> Finding {
    Finding {
        kind,
        severity,
        service: "web".into(),
        summary: summary.into(),
        evidence: Vec::new(),
        check_output: String::new(),
        output: String::new(),
        log_task: None,
        blocks_success: false,
        next: Vec::new(),
        ..Finding::new(kind, Severity::Ok, "", "")
    }
}

fn investigation(finding: Finding, ranks: [u64; 2]) -> Investigation {
    let node = |(hostname, rank): (&str, u64)| {
        let verdict = if rank == 0 { "is drained" } else { "fits" }.into();
        pb::NodeVerdict { hostname: hostname.into(), rank, verdict, ..Default::default() }
    };
    let nodes = ["n1", "n2"].into_iter().zip(ranks).map(node).collect();
    let explained = pb::ExplainResponse { service_name: "web".into(), nodes, ..Default::default() };
    Investigation { focus: Focus::Service, findings: vec![finding], explained, is_global: false }
}

#[test]
fn an_unscheduled_task_is_explained_with_a_verdict_per_node() {
    let mut stuck = investigation(finding(FindingKind::Unschedulable, Severity::Failing, "web.7 cannot be scheduled."), [0, 0]);
    stuck.explained.task_name = "web.7".into();
    stuck.explained.remedies = vec!["cluster node update --availability active n2".into()];
    insta::assert_snapshot!(text(&stuck), @"
    web.7 cannot be scheduled.

    web.7 is not assigned to a node; it could run on 0 of 2 nodes:

    NODE   RANK   VERDICT
    n1     -      is drained
    n2     -      is drained

    Any one of these changes would make it schedulable:
      cluster node update --availability active n2
    ");
}

#[test]
fn a_healthy_service_shows_where_another_replica_could_run_and_no_old_failure() {
    let mut healthy = investigation(finding(FindingKind::Healthy, Severity::Ok, "All 2 replicas are running."), [1, 2]);
    healthy.explained.failure = "web.1 rejected on n9: builder error".into();
    insta::assert_snapshot!(text(&healthy), @"
    All 2 replicas are running.

    Another replica could run on any of the 2 nodes:

    NODE   RANK   VERDICT
    n1     1      fits
    n2     2      fits
    ");
    insta::assert_snapshot!(object(&healthy).to_string(), @r#"{"Cause":"healthy","Failure":"","Findings":[{"Cause":"healthy","CheckOutput":"","Evidence":[],"Next":[],"Output":"","RootCause":null,"Service":"web","Status":"ok","Summary":"All 2 replicas are running."}],"Node":"","NodeID":"","Nodes":[{"Fits":true,"Hostname":"n1","ID":"","Rank":1,"Verdict":"fits"},{"Fits":true,"Hostname":"n2","ID":"","Rank":2,"Verdict":"fits"}],"Remedies":[],"Routes":[],"Scaling":[],"Service":"web","ServiceID":"","Status":"ok","Summary":"All 2 replicas are running.","Task":"","TaskID":"","Waiting":0}"#);
}

#[test]
fn a_root_cause_follows_its_finding_and_its_output_is_escaped() {
    let step = |description: &str, command: &str| NextStep { description: description.into(), command: command.into(), stands_alone: true };
    let root = Finding {
        evidence: vec!["This happened 5 seconds ago.".into()],
        output: "migrating\n\x1b[31mno such table\n".into(),
        next: vec![step("read the logs", "cluster service logs migrate"), step("run it again", "cluster service restart migrate")],
        ..finding(FindingKind::JobFailed, Severity::Failing, "The job migrate failed.")
    };
    let waiting = Finding { root_cause: Some(Box::new(root)), ..finding(FindingKind::Dependency, Severity::Failing, "web.1 is waiting.") };
    insta::assert_snapshot!(text(&investigation(waiting, [1, 2])), @r"
    web.1 is waiting.

    The job migrate failed.
      This happened 5 seconds ago.
      Last lines:
      | migrating
      | \x1b[31mno such table
      next: read the logs: cluster service logs migrate
            run it again: cluster service restart migrate
    ");
}
