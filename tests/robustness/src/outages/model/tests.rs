//! Shows that each invariant fails when it should, and only then.

use super::*;
use crate::causes::Causes;
use crate::outages::sample::{Problem, Subject};

const HOSTS: [Host; 3] = ["h1", "h2", "h3"];

fn healthy() -> Sample {
    let views = |service: Service| Views {
        health: "ok".to_owned(),
        state: "ok".to_owned(),
        cause: if service.is_job() { "completed" } else { "healthy" }.to_owned(),
        tasks: Vec::from_iter((!service.is_job()).then(|| "Running 5 seconds ago".to_owned())),
        ..Views::default()
    };
    Sample { services: Service::ALL.map(|service| (service, views(service))).into(), ..Sample::default() }
}

fn subject(rule: &str) -> Subject {
    Subject { rule: rule.to_owned(), name: Service::Web.name() }
}

/// Returns a sample in which all views give this cause for the web tier.
fn with_problem(rule: &str, cause: &str) -> Sample {
    let causes = Causes { status: vec![cause.to_owned()], list: cause.to_owned(), why: cause.to_owned() };
    let affected = [(Service::Web, cause.to_owned())].into();
    let problems = vec![Problem { subject: subject(rule), next: "cluster why app-web".to_owned(), affected, ..Problem::default() }];
    edited(Sample { problems, ..healthy() }, |web| (web.causes, web.cause, web.health) = (causes, cause.to_owned(), "degraded".to_owned()))
}

fn edited(mut sample: Sample, edit: impl FnOnce(&mut Views)) -> Sample {
    edit(sample.services.get_mut(&Service::Web).unwrap());
    sample
}

/// Plays the seconds up to `end`, and returns the time of each violation. Only the web tier's clients can fail.
fn play(model: &mut Model, end: u64, fails: impl Fn(u64, Host) -> bool, sample: impl Fn(u64) -> Sample) -> Vec<(u64, Invariant)> {
    let mut violations = Vec::new();
    for second in (0..=end).step_by(5) {
        let at = Duration::from_secs(second);
        for (service, host) in VISITED.into_iter().flat_map(|service| HOSTS.map(|host| (service, host))) {
            model.note(Request { service, host, began: at, ended: at, is_served: service != Service::Web || !fails(second, host) });
        }
        violations.extend(model.check(&Sample { at, ..sample(second) }).into_iter().map(|violation| (second, violation.invariant)));
    }
    violations
}

fn violations(fails: impl Fn(u64, Host) -> bool, sample: impl Fn(u64) -> Sample) -> Vec<(u64, Invariant)> {
    play(&mut Model::default(), 300, fails, sample)
}

#[test]
fn an_outage_of_a_minute_needs_a_problem_even_if_it_affects_one_host() {
    assert_eq!(violations(|_, _| true, |_| healthy()), [(60, Invariant::OutageIsReported)]);
    assert_eq!(violations(|second, host| second >= 100 && host == "h2", |_| healthy()), [(160, Invariant::OutageIsReported)]);
    assert_eq!(violations(|_, _| true, |_| with_problem("crash-loop", "crashing")), []);
    assert_eq!(violations(|second, _| second % 70 < 55, |_| healthy()), []);
}

#[test]
fn a_problem_may_be_absent_only_briefly() {
    let absent =
        |seconds: std::ops::Range<u64>| move |now| if seconds.contains(&now) { healthy() } else { with_problem("crash-loop", "crashing") };
    assert_eq!(violations(|_, _| true, absent(100..120)), []);
    assert_eq!(violations(|_, _| true, absent(100..140)), [(125, Invariant::OutageIsReported)]);
    assert_eq!(violations(|second, _| second < 110, absent(100..400)), []);
}

#[test]
fn the_clients_of_a_lost_host_or_a_stopped_service_need_no_problem() {
    let mut model = Model { lost_host: Some("h2"), ..Model::default() };
    assert_eq!(play(&mut model, 300, |_, host| host == "h2", |_| healthy()), []);
    assert_eq!(violations(|_, _| true, |_| edited(healthy(), |web| web.health = "stopped".to_owned())), []);
}

#[test]
fn each_long_outage_is_counted_once() {
    let mut model = Model::default();
    play(&mut model, 240, |second, _| second % 100 < 80, |_| with_problem("crash-loop", "crashing"));
    assert_eq!(model.tally.count(LONG_OUTAGE), 2);
}

#[test]
fn a_problem_about_failed_requests_must_end_after_them() {
    let sample = |_| with_problem("route-errors", REQUESTS_FAILING);
    assert_eq!(violations(|second, _| second <= 100, sample), [(190, Invariant::NoFalseProblem)]);
    assert_eq!(violations(|_, _| true, sample), []);
}

#[test]
fn a_difference_between_any_two_views_counts_if_it_persists() {
    let crashing = || with_problem("crash-loop", "crashing");
    for differing in [
        edited(crashing(), |web| web.causes.why = "unhealthy".to_owned()),
        edited(crashing(), |web| web.causes.list.clear()),
        edited(crashing(), |web| web.causes.status.clear()),
        edited(crashing(), |web| web.health = "down".to_owned()),
        edited(healthy(), |web| web.findings = Some(vec![("failing".to_owned(), "port-closed".to_owned())])),
        edited(healthy(), |web| web.tasks.push("Unknown (node is down)".to_owned())),
        edited(healthy(), |web| web.tasks = vec!["Running 9 seconds ago (not ready)".to_owned()]),
        Sample { alerts: vec![subject("job-failed")], ..crashing() },
    ] {
        assert_eq!(violations(|_, _| false, |_| differing.clone()), [(45, Invariant::ViewsAgree)], "{differing:?}");
        assert_eq!(violations(|_, _| false, |second| if second % 40 == 0 { healthy() } else { differing.clone() }), [], "{differing:?}");
    }
}

#[test]
fn an_alert_must_open_and_end_with_its_problem() {
    let (down, alerts) = (|| with_problem("service-down", "crashing"), || vec![subject("service-down")]);
    assert_eq!(violations(|_, _| true, |_| down()), [(105, Invariant::ViewsAgree)]);
    assert_eq!(violations(|_, _| true, |second| Sample { term: second / 100, ..down() }), []);
    assert_eq!(violations(|_, _| true, |_| Sample { alerts: alerts(), ..down() }), []);
    let ended = |second| Sample { alerts: alerts(), ..if second < 50 { down() } else { healthy() } };
    assert_eq!(violations(|_, _| false, ended), [(215, Invariant::ViewsAgree)]);
}

#[test]
fn a_service_must_converge_or_have_a_problem_with_advice() {
    let updating = |sample| edited(sample, |web| web.state = "updating 1/3".to_owned());
    let mut without_advice = with_problem("crash-loop", "crashing");
    without_advice.problems[0].next.clear();
    for (fails, sample, unsettled) in [
        (false, healthy(), 0),
        (true, healthy(), 1),
        (false, updating(healthy()), 1),
        (false, edited(healthy(), |web| web.tasks.push("Pending 3 minutes ago".to_owned())), 1),
        (false, updating(with_problem("service-degraded", "dependency")), 0),
        (false, updating(with_problem("route-errors", REQUESTS_FAILING)), 1),
        (true, with_problem("route-errors", REQUESTS_FAILING), 0),
        (true, without_advice, 1),
    ] {
        let mut model = Model::default();
        play(&mut model, 10, |_, _| fails, |_| healthy());
        assert_eq!(model.unsettled(&sample).len(), unsettled, "{sample:?}");
    }
}

#[test]
fn after_the_repair_all_clients_are_served_again_and_no_problem_remains() {
    let (mut model, [before, after]) = (Model::default(), [5, 15].map(Duration::from_secs));
    play(&mut model, 10, |_, _| false, |_| healthy());
    assert_eq!(model.remaining(&healthy(), before).len(), 0);
    assert_eq!(model.remaining(&healthy(), after).len(), VISITED.len());
    assert_eq!(model.remaining(&with_problem("crash-loop", "crashing"), before).len(), 1);
    assert_eq!(model.remaining(&Sample::default(), before).len(), Service::ALL.len());
}
