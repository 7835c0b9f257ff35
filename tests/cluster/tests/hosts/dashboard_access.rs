//! A dashboard session ends with a logout or with its token, and its pages show no pasted password.

use cluster_lab::Lab;
use cluster_lab::dashboard::{Dashboard, DashboardSocket};
use serde_json::{Value, json};

use crate::diagnosis::cluster;

fn lab_with_service() -> Lab {
    let lab = Lab::cluster(&["m1"], &[]);
    cluster(&lab, "service create --name app web sh -c 'echo started; exec serve'");
    lab
}

/// Opens a terminal with a running command, a live log and the live state.
fn open_streams(lab: &Lab, dashboard: &Dashboard) -> [DashboardSocket; 3] {
    let mut terminal = dashboard.open(lab, &json!({ "terminal": { "task": "app", "size": { "rows": 20, "cols": 80 } } }));
    terminal.send_keys("echo $((40 + 2))ok; sleep 4321\n");
    terminal.read_until("42ok");
    let mut logs = dashboard.open(lab, &json!({ "logs": { "name": "app", "pattern": "" } }));
    logs.read_until("started");
    let mut state = dashboard.open(lab, &json!({ "state": {} }));
    state.read_until("Services");
    [terminal, logs, state]
}

fn until_terminals_are(lab: &Lab, count: usize) {
    lab.until("the terminals' commands have ended", || (cluster(lab, "exec app ps").matches("sleep 4321").count() == count).then_some(()));
}

fn log_out(lab: &Lab, dashboard: &Dashboard, streams: [DashboardSocket; 3]) {
    assert_eq!(dashboard.request(lab, "logout", Some(&json!({}))), json!({}));
    streams.into_iter().for_each(|mut stream| drop(stream.read_until("you have logged out")));
}

#[test]
fn a_logout_ends_the_terminals_and_streams_of_its_session_only() {
    let lab = lab_with_service();
    let local = Dashboard::start(&lab, "m1");
    log_out(&lab, &local, open_streams(&lab, &local));
    until_terminals_are(&lab, 0);

    let mut published = Dashboard::start_published(&lab, "m1");
    let attempt = json!({ "method": "token", "token": lab.run_ok("m1", &["token", "create", "--role", "deploy", "team"]).out.trim() });
    let [[_terminal, _, mut others_state], own] = [(); 2].map(|()| {
        published.session = published.log_in(&lab, &attempt).unwrap();
        open_streams(&lab, &published)
    });
    log_out(&lab, &published, own);
    until_terminals_are(&lab, 1);
    cluster(&lab, "service create --detach --name later web");
    others_state.read_until("later");
}

#[test]
fn a_removed_token_cannot_log_in_and_its_pages_end_with_the_reason() {
    const REASON: &str = "it has expired or was removed";
    let lab = lab_with_service();
    let mut dashboard = Dashboard::start_published(&lab, "m1");
    let attempt = json!({ "method": "token", "token": lab.run_ok("m1", &["token", "create", "--role", "deploy", "team"]).out.trim() });
    dashboard.session = dashboard.log_in(&lab, &attempt).unwrap();
    let streams = open_streams(&lab, &dashboard);
    cluster(&lab, "token rm team");
    let (login, page) = (dashboard.log_in(&lab, &attempt), dashboard.request(&lab, "login", None));
    assert!(login.as_ref().is_err_and(|refusal| refusal.to_string().contains(REASON)), "{login:?}");
    assert!(page["IsRequired"] == true && page["Reason"].to_string().contains(REASON), "{page}");
    streams.into_iter().for_each(|mut stream| drop(stream.read_until(REASON)));
    until_terminals_are(&lab, 0);
}

#[test]
fn a_pasted_variable_is_masked_in_every_field_that_uses_it() {
    const USES: &str = r#"
    command: [sh, -c, exec serve, "${WORD}"]
    healthcheck: {test: "true ${WORD}", interval: 200ms}
    hostname: ${WORD}
    x-route: "http://shop.test,request-header=X-Tenant: ${WORD}"
    labels: {db.login: "app:${WORD}", team: payments}
    post_start: [{command: ["true", "${WORD}"]}]"#;
    let lab = Lab::cluster(&["m1"], &[]);
    let (dashboard, mut shown) = (Dashboard::start(&lab, "m1"), Vec::new());
    for (number, (uses, word)) in (1..).zip([("", ""), (USES, "hunter2"), (USES, "hunter3"), ("", "")]) {
        let compose = format!("services:\n  site:\n    image: web\n    stop_grace_period: 1s{uses}");
        let project = json!({ "name": "shop", "compose": compose, "env": format!("WORD={word}") });
        let deploy =
            |approved: &Value| dashboard.open(&lab, &json!({ "action": { "type": "deploy", "project": project, "approved": approved } }));
        let plan = deploy(&Value::Null).read_until("Plan");
        deploy(&serde_json::from_str::<Value>(&plan).unwrap()["Plan"]).read_until("Done");
        lab.until("the release succeeds", || (crate::stack_releases::results(&lab, "m1", "shop").pop()? == "succeeded").then_some(()));
        let pages = ["revisions/shop-site".to_owned(), format!("changes/shop?from=0&to={number}")];
        shown.extend(pages.map(|path| dashboard.request(&lab, &path, None).to_string()));
        assert!(!dashboard.request(&lab, "list/routes", None).to_string().contains("hunter"));
        shown.extend([plan, cluster(&lab, &format!("history -p shop {number}"))]);
    }
    for action in [json!({ "type": "roll-back-stack", "stack": "shop" }), json!({ "type": "roll-back", "service": "shop-site" })] {
        shown.push(dashboard.open(&lab, &json!({ "action": action })).read_until("Plan"));
    }
    assert_eq!(Vec::from_iter(shown.iter().filter(|text| text.contains("hunter"))), [""; 0]);
    assert!(shown[4..8].iter().all(|text| text.contains("payments") && text.contains("***")), "{shown:#?}");
}
