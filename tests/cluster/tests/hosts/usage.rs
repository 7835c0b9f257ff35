//! The resource usage of containers is read from each host's kernel and can be viewed from any
//! manager.

use cluster_lab::Lab;
use serde_json::Value;

/// Returns the row with the given name.
fn row<'a>(rows: &'a [Value], name: &str) -> &'a Value {
    rows.iter().find(|row| row["Name"] == name).unwrap_or_else(|| panic!("no {name}: {rows:?}"))
}

fn number(row: &Value, key: &str) -> f64 {
    row[key].as_f64().unwrap_or_else(|| panic!("no {key}: {row}"))
}

#[test]
fn resource_usage_is_visible_from_every_manager() {
    let lab = Lab::cluster(&["m1", "m2", "m3"], &["w1"]);
    let on_w1 = ["--constraint", "node.hostname==w1"];
    let busy = ["service", "create", "--name", "busy", "--limit-cpu", "0.5", "--limit-memory", "128M"];
    let work = ["web", "sh", "-c", "dd if=/dev/zero of=/dev/shm/held bs=1M count=40 2>/dev/null; while :; do :; done"];
    lab.run_ok("m1", &[&busy[..], &on_w1, &work].concat());
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--publish", "8080:80"][..], &on_w1, &["web"]].concat());
    let tasks = lab.until("the busy one holds its memory", || {
        let tasks = lab.list("m2", &["top", "tasks"]);
        (tasks.len() == 2 && number(row(&tasks, "busy.1"), "Memory") > 40e6).then_some(tasks)
    });
    assert_eq!(tasks[0]["Name"], "busy.1", "the task with the highest usage is listed first: {tasks:?}");
    let (busy, web) = (row(&tasks, "busy.1"), row(&tasks, "web.1"));
    // On a busy machine, the task gets less CPU than its limit.
    assert!(number(busy, "CPUs") > 0.05 && number(busy, "CPUs") < 0.8 && number(web, "CPUs") < 0.05, "{tasks:?}");
    assert!(number(busy, "PIDs") >= 1.0 && number(web, "Memory") < 20e6 && busy["MemoryLimit"] == 128 << 20, "{tasks:?}");

    let received = || {
        let stats = lab.run_ok("m3", &["stats", "--format", "{{.NetIO}}", "web.1"]).out;
        stats.split(" / ").next().unwrap().trim().to_owned()
    };
    let before = received();
    let address = lab.ip("w1");
    assert_eq!(
        lab.shell("m1", &format!("head -c 300000 /dev/zero | curl -sS --data-binary @- http://{address}:8080/ -o /dev/null")).code,
        0
    );
    lab.until("its interface has counted a large request", || (received() != before && received().contains("KiB")).then_some(()));

    let nodes = lab.list("m1", &["top"]);
    let w1 = row(&nodes, "w1");
    assert!(nodes.len() == 4 && w1["Tasks"] == 2 && number(w1, "CPUs") >= 0.05 && number(w1, "DiskSize") > 0.0, "{nodes:?}");
}
