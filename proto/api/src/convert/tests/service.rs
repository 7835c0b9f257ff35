//! Proptest strategies for service modes, updates, health checks, placement and jobs.

use cluster_types::{
    Affinity, AffinityTarget, Author, DrainSpec, FailureAction, GenericGrant, GenericPool, HealthSpec, HealthState, HealthTest, JobRun,
    JobStatus, NodeLossPolicy, OverlapPolicy, Placement, Platform, Ranking, Ratio, Revision, Scaling, Schedule, ServiceMode, TaskHealth,
    UpdateConfig, UpdateOrder, UpdateState, Version,
};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{constraint, duration, stamp, text, texts};

pub(super) fn mode() -> impl Strategy<Value = ServiceMode> {
    prop_oneof![
        Just(ServiceMode::Global),
        Just(ServiceMode::GlobalJob),
        any::<u64>().prop_map(|replicas| ServiceMode::Replicated { replicas }),
        any::<(u64, u64)>().prop_map(|(max_concurrent, total)| ServiceMode::ReplicatedJob { max_concurrent, total }),
    ]
}

prop_compose! {
    pub(super) fn update_config()(
        (parallelism, delay, monitor, progress_deadline) in (any::<u64>(), duration(), duration(), duration()),
        order in select(vec![UpdateOrder::StopFirst, UpdateOrder::StartFirst]),
        failure_action in select(vec![FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback]),
        (ratio, canary) in any::<(u32, u64)>(),
        (canary_share, judge) in (option::of(any::<u32>().prop_map(Ratio)), option::of(duration())),
    ) -> UpdateConfig {
        let max_failure_ratio = Ratio(ratio);
        UpdateConfig { parallelism, delay, order, monitor, failure_action, max_failure_ratio, progress_deadline, canary, canary_share, judge }
    }
}

pub(super) fn update_state() -> impl Strategy<Value = UpdateState> {
    use UpdateState::{Canary, Completed, Paused, RollbackCompleted, RollbackPaused, RollbackStarted, Updating};
    select(vec![Updating, Canary, Paused, Completed, RollbackStarted, RollbackPaused, RollbackCompleted])
}

pub(super) fn author() -> impl Strategy<Value = Author> {
    (text(), text()).prop_map(|(by, message)| Author { by, message })
}

prop_compose! {
    pub(super) fn revision()(
        (number, version, restores) in any::<(u64, u64, Option<u64>)>(),
        (at, author) in (stamp(), author()),
        scaled in option::of((any::<u64>(), stamp(), self::author()).prop_map(|(tasks, at, author)| Scaling { tasks, at, author })),
    ) -> Revision {
        Revision { number, spec_version: Version(version), at, author, restores, scaled }
    }
}

pub(super) fn schedule() -> impl Strategy<Value = Schedule> {
    let overlap = select(vec![OverlapPolicy::Forbid, OverlapPolicy::Replace]);
    (text(), text(), overlap).prop_map(|(cron, time_zone, overlap)| Schedule { cron, time_zone, overlap })
}

prop_compose! {
    fn run()(
        (iteration, completed, wanted) in any::<(u64, u64, u64)>(),
        (started, ended, outcome) in (stamp(), stamp(), text()),
    ) -> JobRun {
        JobRun { iteration, started, ended, completed, wanted, outcome, template: None, has_started: false }
    }
}

prop_compose! {
    pub(super) fn job()(
        (iteration, cause, wanted, completed) in any::<(u64, u64, u64, u64)>(),
        (started, ended, next, runs) in (stamp(), option::of(stamp()), option::of(stamp()), vec(run(), 0..3)),
    ) -> JobStatus {
        JobStatus { iteration, started, ended, cause, next, runs, wanted, completed, ..JobStatus::default() }
    }
}

prop_compose! {
    pub(super) fn health_spec()(
        test in prop_oneof![
            Just(HealthTest::Inherit), Just(HealthTest::None), texts().prop_map(HealthTest::Cmd), text().prop_map(HealthTest::CmdShell),
        ],
        (interval, timeout, retries) in (option::of(duration()), option::of(duration()), any::<Option<u32>>()),
        (start_period, start_interval) in (option::of(duration()), option::of(duration())),
    ) -> HealthSpec {
        HealthSpec { test, interval, timeout, retries, start_period, start_interval }
    }
}

pub(super) fn health() -> impl Strategy<Value = TaskHealth> {
    let state = select(vec![HealthState::Starting, HealthState::Healthy, HealthState::Unhealthy]);
    (state, any::<bool>(), text()).prop_map(|(state, ready, output)| TaskHealth { state, ready, output })
}

fn affinity() -> impl Strategy<Value = Affinity> {
    let target = prop_oneof![
        "[a-z]{1,8}".prop_map(AffinityTarget::With),
        "[a-z]{1,8}".prop_map(AffinityTarget::Without),
        constraint().prop_map(AffinityTarget::Node),
    ];
    (target, 1..=100_u8).prop_map(|(target, weight)| Affinity { target, weight })
}

prop_compose! {
    pub(super) fn placement()(
        (constraints, max_per_node, preferences) in (vec(constraint(), 0..3), any::<u64>(), texts()),
        (affinities, ranking) in (vec(affinity(), 0..3), select(vec![Ranking::Spread, Ranking::Binpack])),
        platforms in vec((text(), text()).prop_map(|(os, arch)| Platform { os, arch }), 0..3),
        auto_rebalance: bool,
    ) -> Placement {
        Placement { constraints, max_per_node, preferences, affinities, ranking, platforms, auto_rebalance, image_platforms: Vec::new() }
    }
}

pub(super) fn node_loss() -> impl Strategy<Value = NodeLossPolicy> {
    prop_oneof![
        Just(NodeLossPolicy::Keep),
        duration().prop_map(|after| NodeLossPolicy::Replace { after }),
        duration().prop_map(|after| NodeLossPolicy::Fresh { after })
    ]
}

pub(super) fn pool() -> impl Strategy<Value = GenericPool> {
    prop_oneof![any::<u64>().prop_map(GenericPool::Count), btree_set(text(), 0..3).prop_map(GenericPool::Named)]
}

pub(super) fn grant() -> impl Strategy<Value = GenericGrant> {
    btree_map(text(), texts(), 0..3)
}

pub(super) fn drain() -> impl Strategy<Value = DrainSpec> {
    (any::<u64>(), option::of(stamp())).prop_map(|(max_unavailable, deadline)| DrainSpec { max_unavailable, deadline })
}

#[test]
fn a_setting_is_kept_unless_the_request_mentions_it() {
    let standbys = [("data".to_owned(), std::time::Duration::from_secs(60))].into();
    let (alerts, backups) =
        (serde_json::from_str(r#"{"for": "1m"}"#).unwrap(), serde_json::from_str(r#"{"data": {"live": true}}"#).unwrap());
    let stored = cluster_types::spec::Settings {
        run_timeout: Some(std::time::Duration::from_secs(5)),
        standbys,
        alerts,
        backups,
        release: Some(Default::default()),
    };
    for (sent, seconds) in [(None, Some(5)), (Some(None), Some(5)), (Some(Some(0)), None), (Some(Some(9_000)), Some(9))] {
        let settings = sent.map(|run_timeout_ms| crate::pb::Settings { run_timeout_ms, ..Default::default() });
        let mut spec = crate::pb::ServiceSpec { settings, ..(&cluster_types::ServiceSpec::default()).into() };
        spec.keep_settings(&stored);
        let settings = cluster_types::ServiceSpec::try_from(spec).unwrap().settings;
        assert_eq!((settings.run_timeout.map(|limit| limit.as_secs()), &settings.standbys), (seconds, &stored.standbys));
        assert_eq!((&settings.alerts, &settings.backups), (&stored.alerts, &stored.backups));
    }
    let mut spec = crate::pb::ServiceSpec::from(&cluster_types::ServiceSpec::default());
    spec.keep_settings(&stored);
    assert!(cluster_types::ServiceSpec::try_from(spec).unwrap().settings.is_empty(), "a client that knows the settings removes them");
}
