//! The history of requests on several hosts.

use cluster_lab::Lab;

use crate::diagnosis::cluster;

#[test]
fn requests_are_found_after_a_reboot_and_the_removal_of_their_service() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    cluster(&lab, "service create --name web --constraint node.role==manager --route http://shop.test web");
    for host in ["m1", "w1"] {
        lab.until("the route is served", || (lab.shell(host, "curl -sf -H 'Host: shop.test' http://127.0.0.1/").code == 0).then_some(()));
        assert_eq!(lab.shell(host, "curl -s -H 'Host: shop.test' 'http://127.0.0.1/{old,old,gone}?token=secret'").code, 0);
    }
    let paths = |lab: &Lab| {
        let groups = lab.list("m1", &["requests", "web", "--status", "4xx", "--group-by", "path"]);
        Vec::from_iter(groups.iter().map(|group| format!("{} {}", group["Requests"], group["Key"].as_str().unwrap())))
    };
    assert_eq!(paths(&lab), ["4 /old", "2 /gone"]);
    assert!(!cluster(&lab, "requests web --format json").contains("secret"));
    assert_eq!(lab.list("m1", &["requests", "web", "--slower-than", "1h"]).len(), 0);
    lab.power_off("w1");
    let until_node = |lab: &Lab, status: &str| {
        lab.until(status, || lab.list("m1", &["node", "ls"]).into_iter().find(|it| it["Hostname"] == "w1" && it["Status"] == status))
    };
    until_node(&lab, "Down");
    let partial = lab.try_run("m1", &["requests", "web"]);
    assert!(partial.code != 0 && partial.out.contains("/gone") && partial.err.contains("w1 is not connected"), "{partial:?}");
    cluster(&lab, "service rm web");
    lab.power_on("w1");
    until_node(&lab, "Ready");
    assert_eq!(paths(&lab), ["4 /old", "2 /gone"]);
    assert_eq!(lab.try_run("m1", &["requests", "wbe"]).code, 3);
    let is_archived = || lab.shell("w1", "test -e /var/lib/cluster/requests").code == 0;
    assert!(is_archived());
    assert_eq!((lab.try_run("w1", &["leave"]).code, is_archived()), (0, false));
}
