//! A stack with ten times the services of the shop, each with a volume, a secret and a port.

use super::shop::Shop;

const SERVICES: u16 = 20;

/// Each start adds a line to the page that the service serves from its volume.
fn stack_file() -> String {
    let command = "[sh, -c, 'cat /run/secrets/password >>/data/index.html; echo >>/data/index.html; exec httpd -f -h /data']";
    let service = |number: u16| {
        let (port, host) = (9000 + number, host_of(number));
        format!(
            "  s{number}: {{image: shop-web, command: {command}, stop_grace_period: 1s, secrets: [password], volumes: ['v{number}:/data'], \
             ports: [{{target: 80, published: {port}, mode: host}}], \
             deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.hostname=={host}]}}}}}}\n"
        )
    };
    let volumes = String::from_iter((0..SERVICES).map(|number| format!("  v{number}:\n")));
    let services = String::from_iter((0..SERVICES).map(service));
    format!("version: '3.8'\nservices:\n{services}volumes:\n{volumes}secrets: {{password: {{file: password}}}}\n")
}

fn host_of(number: u16) -> &'static str {
    if number.is_multiple_of(2) { "m1" } else { "w1" }
}

#[test]
fn twenty_services_move_in_both_directions_and_start_once_each_time() {
    let shop = Shop::swarm();
    std::fs::write(shop.lab.directory().join("shop/many.yaml"), stack_file()).unwrap();
    shop.run("w1", "docker build -qt shop-web web");
    shop.run("m1", "docker stack deploy --resolve-image never -c many.yaml many");
    let starts = || {
        let page = |number| shop.lab.shell("c1", &format!("curl -s -m 5 http://{}:{}", shop.lab.ip(host_of(number)), 9000 + number)).out;
        Vec::from_iter((0..SERVICES).map(|number| page(number).matches("open sesame").count()))
    };
    shop.lab.until("all services serve", || (starts() == [1; SERVICES as usize]).then_some(()));
    for (count, action) in [(2, &[][..]), (3, &["--back"]), (4, &[])] {
        let started = std::time::Instant::now();
        shop.lab.run_ok("m1", &[&["adopt", "many"], action].concat());
        println!("adopt {action:?} took {:.1} s", started.elapsed().as_secs_f64());
        assert_eq!(starts(), [count; SERVICES as usize]);
    }
    shop.lab.run_ok("m1", &["adopt", "many", "--finish", "--yes", "--output", &shop.lab.directory().display().to_string()]);
    assert_eq!(starts(), [4; SERVICES as usize]);
    assert_eq!(shop.run("w1", "docker volume ls -qf name=many"), "");
}
