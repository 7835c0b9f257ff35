//! HTTP routes end to end: Compose files, port conflicts with host processes, lists and logs, and
//! canary analysis.

use cluster_lab::world::WORLD;
use cluster_lab::{Lab, binary};

const FILE: &str = "
name: shop
services:
  web:
    image: site
    x-route: http://shop.test
  admin:
    image: site
    labels:
      traefik.http.routers.admin.rule: Host(`shop.test`) && PathPrefix(`/admin`)
      traefik.http.routers.admin.entrypoints: web
      traefik.http.routers.admin.middlewares: staff@file,ask
      traefik.http.middlewares.ask.forwardauth.address: http://web/
";

#[test]
fn stack_routes_are_served_monitored_and_cleaned_up() {
    let lab = Lab::with_world(&["m1"], &["w1"], &[]);
    let file = lab.world_path("compose.yaml");
    std::fs::write(&file, FILE).unwrap();
    let deploy = ["deploy", "--yes", "-f", &file];
    lab.shell("w1", "busybox httpd -p 80 -h /run/lock");
    let warnings = lab.run_ok("m1", &deploy).err;
    assert!(warnings.contains("cluster route define staff") && warnings.contains("forwarding requests to port 80"), "{warnings}");
    lab.run_ok("m1", &["route", "define", "staff", "basic-auth=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="]);
    assert!(lab.try_run("m1", &["route", "rm", "staff"]).err.contains("shop-admin"));
    lab.until("`why` reports the port conflict", || {
        lab.run_ok("m1", &["why", "shop.test"]).out.contains("on w1: port 80 cannot be opened").then_some(())
    });
    lab.shell("w1", "kill $(pgrep -x busybox)");
    lab.until_served(&["m1", "w1"], "http://shop.test");

    assert!(lab.fetch("m1", "http://shop.test/admin").out.contains("password"));
    assert!(lab.fetch("w1", "--user ann:secret http://shop.test/admin").out.ends_with(&lab.ip(WORLD)));
    let logged = lab.run_ok("m1", &["logs", "--access-log", "--raw", "shop-admin"]).json();
    assert_eq!(logged.iter().map(|line| &line["status"]).collect::<Vec<_>>(), [401, 200]);
    assert_eq!(lab.list("m1", &["route", "ls", "--filter", "service=shop-admin"])[0]["Requests"], 2);
    assert_eq!(lab.list("m1", &["top", "routes", "--filter", "name=shop-admin"])[0]["Revision"], 1);
    let metrics = lab.shell("w1", "curl --silent --noproxy '*' http://127.0.0.1:9323/metrics").out;
    assert!(metrics.lines().any(|line| line.contains("shop-admin") && line.ends_with(r#"revision="1",code="2xx"} 1"#)), "{metrics}");

    let router = &lab.routers("w1")[0];
    let status = lab.shell("w1", &format!("cat /proc/{router}/status; ls -A /proc/{router}/root | wc -l")).out;
    for line in ["Uid:\t60750\t60750\t60750", "CapPrm:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2", "\n0\n"] {
        assert!(status.contains(line), "{line}: {status}");
    }

    let registry =
        |user| lab.shell("w1", &format!("setpriv --reuid {user} curl --noproxy '*' --connect-timeout 1 http://127.0.0.1:4750/v2/")).code;
    assert_eq!([60_751, 60_750].map(registry), [0, 28], "the router's user cannot reach services on its host");

    // Requests wait while the only replica is replaced.
    let mut update = lab.spawn("m1", &["service", "update", "--force", "--update-monitor", "1s", "shop-web"]);
    while update.try_wait().unwrap().is_none() {
        assert_eq!(lab.fetch("w1", "--data order 'http://shop.test/[1-20]'").out.matches("5 bytes").count(), 20);
    }

    let is_closed = |host| (lab.routers(host).is_empty() && lab.fetch(host, "http://shop.test").code == 7).then_some(());
    lab.run_ok("m1", &["node", "update", "--label-add", "cluster.router=off", "w1"]);
    lab.until("w1 no longer serves routes", || is_closed("w1"));
    lab.run_ok("m1", &["service", "rm", "shop-web", "shop-admin"]);
    lab.until("nothing is left", || is_closed("m1"));
}

const BUILT_FILE: &str = "
name: app
services:
  web:
    build: .
    x-route: [http://web.test, 'http://wrong.test,port=80']
    labels:
      traefik.http.routers.paste.rule: Host(`paste.test`)
      traefik.http.routers.paste.entrypoints: web
      traefik.http.routers.admin.rule: Host(`paste.test`) && PathPrefix(`/admin`)
      traefik.http.routers.admin.entrypoints: web
      traefik.http.routers.admin.middlewares: staff
      traefik.http.middlewares.staff.basicauth.users: ann:secret
";

#[test]
fn routes_follow_the_port_of_a_built_image_and_keep_the_path() {
    let lab = Lab::with_world(&["m1"], &["w1"], &[]);
    let file = lab.world_path("app/compose.yaml");
    std::fs::create_dir(lab.world_path("app")).unwrap();
    std::fs::write(&file, BUILT_FILE).unwrap();
    std::fs::write(lab.world_path("app/Dockerfile"), "FROM site\nENV PORT=3000\nEXPOSE 3000\n").unwrap();
    let deploy = lab.try_run("m1", &["deploy", "--yes", "--timeout", "15s", "-f", &file]);
    assert!(deploy.code != 0, "the route to wrong.test leads to a closed port: {deploy:?}");
    let warnings = deploy.err;
    assert!(warnings.contains("the route is closed") && warnings.contains("htpasswd"), "{warnings}");
    let plan = lab.run_ok("m1", &["plan", "-f", &file]);
    assert!(!(plan.out + &plan.err).contains("routes:"));
    for host in ["web.test", "paste.test"] {
        lab.until_served(&["w1"], &format!("http://{host}"));
        assert_eq!(lab.fetch("w1", &format!("--path-as-is http://{host}/path/https://a.test/%7E")).out, "/path/https://a.test/%7E");
    }
    assert!(lab.fetch("w1", "--path-as-is http://paste.test//admin").out.contains("this route is closed"));
    assert!(lab.fetch("w1", "http://wrong.test").out.contains("accepts connections on this route's port"));
    let why = lab.try_run("m1", &["why", "app-web"]).out;
    assert!(why.contains("htpasswd"), "{why}");

    let label = "traefik.http.routers.solo.rule=Host(`solo.test`)";
    let create = ["service", "create", "--detach", "--name", "solo", "--route", "http://plain.test", "--label", label, "app-web"];
    assert!(lab.run_ok("m1", &create).err.contains("add `,port=3000`"));
    let port = |host: &str| lab.list("m1", &["route", "ls", "--filter", &format!("host={host}")])[0]["Port"].clone();
    assert_eq!([port("plain.test"), port("solo.test")], [80, 3000]);
}

#[test]
fn a_restart_after_a_full_disk_keeps_the_access_rules_of_a_route() {
    let mut lab = Lab::with_world(&["m1"], &["w1"], &[]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--route", "http://shop.test", "site"]);
    lab.until_served(&["w1"], "http://shop.test");
    assert_eq!(lab.shell("w1", "ln -s /dev/full /var/lib/cluster/network/view.new").code, 0);
    lab.run_ok("m1", &["service", "update", "--route-add", "http://shop.test,deny=0.0.0.0/0", "web"]);
    let is_guarded = |lab: &Lab| lab.fetch("w1", "http://shop.test").out.contains("access from your IP address is not allowed");
    lab.until("the deny rule is in effect", || is_guarded(&lab).then_some(()));
    assert!(lab.logs().contains("No space left"));
    ["m1", "w1"].iter().for_each(|host| lab.kill_daemon(host, "KILL"));
    lab.start("w1");
    assert!((0..30).all(|_| is_guarded(&lab)));
    lab.start("m1");
    lab.run_ok("m1", &["service", "update", "--route-add", "http://shop.test", "web"]);
    lab.until_served(&["w1"], "http://shop.test");
}

#[test]
fn canary_analysis_evaluates_the_responses_of_canaries() {
    let lab = Lab::with_world(&["m1"], &[], &[]);
    // A probe would keep all requests from a canary that never answers, and leave nothing to analyze.
    let quick = ["--update-monitor", "0", "--rollback-monitor", "0", "--probe", "off", "--secret", "word"];
    let set_secret = |verb, word| lab.shell("m1", &format!("echo {word} | timeout 60 {} secret {verb} word -", binary().display()));
    assert_eq!(set_secret("create", "old").code, 0);
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "2", "--route", "http://*"][..], &quick, &["site"]].concat());
    lab.until_served(&["m1"], "http://shop.test");
    let update = |variable, judge: &str| lab.try_run("m1", &["service", "update", "--env-add", variable, "--canary", "50%", judge, "web"]);
    let unvisited = update("A=1", "--analyze=1s");
    assert!(unvisited.err.contains("too few requests"), "{}", unvisited.err);
    lab.run_ok("m1", &["rollout", "promote", "web"]);

    let mut clients =
        lab.spawn_program(WORLD, "wrk", &["--threads=1", "--connections=4", "--duration=120", &format!("http://{}/", lab.ip("m1"))]);
    let bad = update("FAIL=1", "--analyze=50s");
    let mute = update("MUTE=1", "--analyze=50s");
    // Allow three times as long as this machine needs to send enough requests.
    let rate: f64 = lab.list("m1", &["top", "routes"]).iter().filter_map(|row| row["RequestsPerSecond"].as_f64()).sum();
    let good = update("A=2", &format!("--analyze={:.0}s", (15_000.0 / rate).clamp(2.0, 60.0)));
    lab.shell(WORLD, "kill $(pgrep -x wrk)");
    clients.wait().unwrap();
    for bad in [bad, mute] {
        assert!(bad.code != 0 && bad.err.contains("the canaries fail more often; measured over "), "{}", bad.err);
    }
    assert!(good.code == 0 && good.err.contains("the canaries perform as well as the old tasks; measured over "), "{}", good.err);

    // The next update has no canaries.
    let before = lab.running("m1", "web");
    assert_eq!(set_secret("update", "new").code, 0);
    lab.until("all have the new secret", || {
        lab.running("m1", "web").iter().all(|task| before.iter().all(|old| old["ID"] != task["ID"])).then_some(())
    });
}

#[test]
fn the_router_agrees_with_traefik_and_nginx_on_generated_exchanges() {
    let program = cluster_lab::lab::root().join("tests/router/differential");
    let output = std::process::Command::new(program).args(["1", "400"]).env("CLUSTER_BIN", binary()).output().unwrap();
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
}
