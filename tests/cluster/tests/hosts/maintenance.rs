//! Maintenance pages, through deploys, a stopped service and a change of leader.

use cluster_lab::world::WORLD;
use cluster_lab::{Lab, Project};

const FILE: &str = "
services:
  web: {image: site, environment: [VERSION=1], x-route: 'http://shop.test'}
  api: {image: site, x-route: 'http://shop.test/api'}
";
const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn a_maintenance_page_outlasts_a_deploy_and_stands_in_for_a_stopped_service() {
    let mut lab = Lab::with_world(&MANAGERS, &[], &[]);
    let shop = Project::new(&lab, "shop");
    shop.write("compose.yaml", FILE);
    shop.write("sorry.html", "<p>Back at noon");
    shop.run_ok(&lab, "m1", "deploy --yes");
    let until_shown = |lab: &Lab, host: &str, path: &str, end: &str| {
        let request = format!("--write-out ' %{{http_code}}' http://shop.test{path}");
        lab.until(&format!("{path} ends with {end} on {host}"), || lab.fetch(host, &request).out.ends_with(end).then_some(()));
    };
    assert!(shop.try_run(&lab, "m1", "route maintenance --on shop.test/nothing").err.contains("no route at or below"));
    shop.run_ok(&lab, "m1", "route maintenance --page sorry.html shop.test");
    shop.run_ok(&lab, "m1", "route maintenance --on https://shop.test/api");
    MANAGERS.iter().for_each(|host| until_shown(&lab, host, "/api", "Back at noon 503"));
    until_shown(&lab, "m2", "/", " 200");
    lab.until("status names the page", || lab.run_ok("m1", &["status"]).out.contains("shop.test/api shows its maintenance").then_some(()));

    shop.run_ok(&lab, "m1", "route maintenance --on shop.test");
    shop.write("compose.yaml", &FILE.replace("VERSION=1", "VERSION=2"));
    assert!(shop.run_ok(&lab, "m1", "deploy --yes").err.contains("shop-web: shop.test shows its maintenance page"));
    let events = shop.run_ok(&lab, "m1", "events --since 10m --until 0s --filter type=routing").out;
    assert_eq!(events.matches("maintenance turned on for shop.test").count(), 2, "{events}");
    shop.run_ok(&lab, "m1", "route define office allow=10.0.0.0/8");
    let leader = lab.leader(&MANAGERS);
    lab.power_off(&leader);
    lab.power_on(&leader);
    until_shown(&lab, &leader, "/", "Back at noon 503");
    shop.run_ok(&lab, "m2", &format!("route maintenance --allow {} shop.test", lab.ip(WORLD)));
    until_shown(&lab, "m3", "/", " 200");

    shop.run_ok(&lab, "m2", "route maintenance --off --allow none shop.test");
    shop.run_ok(&lab, "m2", "route maintenance --rm shop.test/api");
    until_shown(&lab, "m3", "/api", " 200");
    shop.run_ok(&lab, "m2", "service scale shop-web=0");
    until_shown(&lab, "m3", "/", "Back at noon 503");
    assert_eq!(lab.list("m1", &["route", "maintenance"]).iter().map(|page| &page["On"]).collect::<Vec<_>>(), [false]);
}
