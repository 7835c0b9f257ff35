//! Checks what the wait for a drain prints.

use cluster_types::NodeId;

use super::*;
use crate::watch::drain::DrainProgress;

#[test]
fn drain_progress_reports_moving_and_unmovable_tasks() {
    let here = |number, slot, state| task(number, slot, state, None);
    let there = |number, slot, state, error| {
        let mut view = task(number, slot, state, error);
        let node = NodeId::from_bits(99);
        (view.task.node, view.node_hostname) = if state > TaskState::Pending { (Some(node), "n2".into()) } else { (None, String::new()) };
        view
    };
    let node = here(1, 1, TaskState::Running).task.node.unwrap();
    let mut drain = DrainProgress::new(node, "n1", false);
    let running = |slots: &[u64]| slots.iter().map(|slot| here(u128::from(*slot), *slot, TaskState::Running)).collect::<Vec<_>>();
    let mut said = String::new();
    let mut look = |drain: &mut DrainProgress, seconds: u64, tasks: Vec<TaskView>| {
        let step = drain.observe(&tasks, &Default::default(), Duration::from_secs(seconds));
        said.push_str(&step.lines.iter().map(|line| format!("{seconds} s  {line}\n")).collect::<String>());
        (step.running, step.goal, step.verdict)
    };
    assert_eq!(look(&mut drain, 0, running(&[1, 2, 3])), (0, 3, WaitOutcome::InProgress));
    look(&mut drain, 1, [running(&[1, 2, 3]), vec![there(4, 1, TaskState::Preparing, None)]].concat());
    look(&mut drain, 2, [running(&[1, 2, 3]), vec![there(4, 1, TaskState::Running, None)]].concat());
    look(
        &mut drain,
        3,
        [running(&[2, 3]), vec![there(4, 1, TaskState::Running, None), there(5, 2, TaskState::Pending, Some("n2: 1 GiB short"))]].concat(),
    );
    let late = error(&drain.clone().timeout_failure(Duration::from_secs(60)), Colors(false));
    insta::assert_snapshot!(late, @"
    error[E0307]: n1 still has 2 tasks after 1 m 0 s
      cause: web.2: cannot move: n2: 1 GiB short
             web.3: waiting for its turn
      fix:   make room on another node, then keep waiting: cluster node drain n1     or cancel the drain: cluster node update --availability active n1
      The drain continues in the background, and no new tasks are scheduled on the node.
    ");
    let step = drain.observe(
        &[there(4, 1, TaskState::Running, None), there(6, 2, TaskState::Running, None)],
        &Default::default(),
        Duration::from_secs(9),
    );
    said.push_str(&step.lines.join("\n"));
    insta::assert_snapshot!(said, @"
    0 s  web.1: waiting for its turn
    0 s  web.2: waiting for its turn
    0 s  web.3: waiting for its turn
    1 s  web.1: -> n2: preparing
    2 s  web.1: -> n2: running, but not ready for traffic yet
    3 s  web.2: cannot move: n2: 1 GiB short
    3 s  web.1: moved to n2
    web.2: moved to n2
    web.3: stopped
    ");
    insta::assert_snapshot!(describe_outcome(&step), @r#"Finished("n1 is drained after 9.0 s: 3 tasks have left it", Some("to schedule tasks on it again: cluster node update --availability active n1"))"#);
}
