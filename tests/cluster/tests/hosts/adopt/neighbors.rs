//! Stacks that share a network or the name of an image are adopted and deployed without harm to each other.

use super::shop::Shop;

#[test]
fn a_shared_network_survives_deploys_of_the_own_file_with_either_tool() {
    let shop = Shop::swarm();
    let admin = "{version: '3.8', networks: {shop_default: {external: true}}, services: {tool: {image: shop-web, networks: [shop_default],
        deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==manager]}}}}}";
    shop.run("m1", &format!("echo \"{admin}\" >admin.yaml; docker stack deploy --resolve-image never -c admin.yaml admin"));
    shop.lab.until("it runs", || (!shop.run("m1", "docker ps -qf name=admin").is_empty()).then_some(()));
    shop.adopt(&["admin"]);
    let finished = shop.run("m1", "$CLUSTER_BIN adopt admin --finish --yes 2>&1");
    assert!(finished.contains("the same adoption includes shop"), "{finished}");
    let is_reached = || shop.lab.try_run("m1", &["exec", "admin-tool", "sh", "-c", "busybox nc shop_db 5432 </dev/null"]).code == 0;
    let docker = "docker -H unix:///run/cluster/docker.sock stack deploy --resolve-image never --prune";
    for deploy in ["$CLUSTER_BIN stack deploy", docker] {
        shop.run("m1", &format!("ENDPOINT_MODE=dnsrr PORT_MODE=host {deploy} -c stack.yaml shop"));
        shop.lab.until("the other stack reaches the database", || is_reached().then_some(()));
    }
    shop.lab.until_running("m1", "shop_web", 1);
}

#[test]
fn another_image_of_the_same_name_does_not_take_the_tag() {
    let shop = Shop::project();
    shop.run("m1", "$CLUSTER_BIN adopt shop; $CLUSTER_BIN adopt shop --finish --yes");
    shop.run("m1", "printf 'FROM shop-web\\nENV BUILD=test' | docker build -qt shop-web -; docker run -d --name test shop-web");
    shop.run("m1", "$CLUSTER_BIN adopt test --yes");
    assert_eq!(shop.run("m1", "$CLUSTER_BIN exec test-test sh -c 'echo $BUILD'"), "test");
    assert!(shop.run("m1", "$CLUSTER_BIN plan -f compose.shop.yaml").to_lowercase().contains("no changes"));
}
