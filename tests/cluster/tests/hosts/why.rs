//! `cluster why` with real containers: the ports on which they listen, and their checks and logs.

use cluster_lab::Lab;

#[test]
fn a_wrong_port_and_a_failing_check_are_explained() {
    let lab = Lab::cluster(&["m1"], &[]);
    let create = |flags: &[&str]| lab.run_ok("m1", &[&["service", "create", "--detach", "--name"], flags].concat());
    create(&["moved", "--env", "PORT=8000", "--route", "http://shop.test", "web"]);
    create(&["local", "--publish", "8081:80", "web", "httpd", "-f", "-p", "127.0.0.1:80"]);
    create(&["idle", "--publish", "8082:81", "web", "sleep", "1000"]);
    let check = ["--readiness-cmd", "echo cache is cold; false", "--readiness-interval", "200ms", "--readiness-retries", "1"];
    create(&[&["cold"], &check[..], &["web", "sh", "-c", "echo warming up; exec sleep 1000"]].concat());
    let until_why = |reference: &str, phrases: &[&str]| {
        lab.until(&format!("`why {reference}` prints {phrases:?}"), || {
            let text = lab.run_ok("m1", &["why", reference]).out;
            phrases.iter().all(|phrase| text.contains(phrase)).then_some(())
        });
    };
    until_why("http://shop.test/cart", &["nothing listens on that port in moved.1; the container listens on port 8000", "port=8000"]);
    until_why("local", &["only on its loopback address"]);
    until_why("shop.test:8082", &["The published port 8082 forwards to port 81, but nothing listens on that port in idle.1."]);
    until_why("cold", &["readiness check", "| cache is cold", "| warming up"]);
    lab.run_ok("m1", &["service", "update", "--route-add", "http://shop.test,port=8000", "moved"]);
    until_why("shop.test", &["The only replica is running", "forwards to port 8000, which is open"]);
    // An address on a known host succeeds even if no route matches it.
    until_why("https://shop.test/cart", &["The host has a route to moved, but no route matches `https://shop.test/cart`"]);
}
