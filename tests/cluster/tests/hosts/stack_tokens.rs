//! A token that is limited to some stacks can neither read nor change another stack.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]
#![expect(clippy::print_stderr, reason = "the test reports its measurements")]

use std::time::Duration;

use cluster_lab::lab::{CommandOutput, built_binary};
use cluster_lab::{Lab, Project, binary};
use serde_json::Value;

use crate::diagnosis::cluster;

/// Every value, file and log line of the stack `vault` has this word.
const PRIVATE: &str = "s3cr3t";

const VAULT: &str = r#"
services:
  web:
    build: .
    stop_grace_period: 1s
    command: sh -c "echo s3cr3t | tee -a /data/file; exec serve"
    environment: {A: s3cr3t, B: "$KEY", RELEASE: "$RELEASE"}
    x-route: http://vault.test
    volumes: ["data:/data"]
    secrets: [key]
    configs: [note]
volumes: {data: }
secrets: {key: {file: private}}
configs: {note: {file: private}}
"#;

const OWN: &str =
    "services: {web: {build: ., stop_grace_period: 1s, x-route: 'http://a.pr.test', volumes: ['data:/data']}}\nvolumes: {data: }";

/// The methods that respond to the generated requests in the same way for any token. They need a second value or
/// an upload, or have nothing of `vault` to list. The test with commands covers them.
const NOT_REACHED: [&str; 7] =
    ["MoveVolumes", "ListBackupTargets", "ListBackupProblems", "ListCertificates", "Query", "BuildImage", "RemoveSilence"];

/// A cluster with the stacks `vault` and `pr-1`, and a token for `pr-*`.
struct Tenants {
    lab: Lab,
    own: Project,
    token: String,
}

impl Tenants {
    fn new() -> Self {
        let mut lab = Lab::boot(&["m1", "w1"]);
        lab.start_with("m1", &["--docker-addr", "0.0.0.0:2376"]);
        lab.start("w1");
        lab.form(&["m1"], &["w1"]);
        ["m1", "w1"].into_iter().for_each(|host| lab.import(host));
        let (vault, own) = (Project::new(&lab, "vault"), Project::new(&lab, "pr-1"));
        for (name, text) in [("compose.yaml", VAULT), ("private", PRIVATE), ("Dockerfile", "FROM web\nCOPY private /\n")] {
            vault.write(name, text);
        }
        own.write("compose.yaml", OWN);
        own.write("Dockerfile", "FROM web\nCOPY Dockerfile /\n");
        lab.create_hosts_target("m1", "--schedule never --verify never");
        let commands = [
            "env set --plain RELEASE=1",
            "env set --previews --plain RELEASE=1",
            "env set KEY=s3cr3t",
            "deploy",
            "env set RELEASE=2",
            "volume backup vault_data",
        ];
        cluster_lab::traffic::serve(&lab, "m1", 9000);
        let others = [
            "deploy --detach --preview vault-pr",
            "service create -d --name vault-broken -l com.docker.stack.namespace=vault --mode replicated-job --restart-condition none vault-web false",
            "alerts silence vault-web",
            "notify add --name vault-hook --stack vault http://127.0.0.1:9000/",
        ];
        commands.into_iter().chain(others).for_each(|command| drop(vault.run_ok(&lab, "m1", command)));
        let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", "pr-*", "--domain", "*.pr.test", "ci"]).out;
        let tenants = Self { lab, own, token: token.trim().to_owned() };
        tenants.expect("deploy --yes", true);
        let has_alert = || cluster(&tenants.lab, "alerts").contains("vault-broken").then_some(());
        tenants.lab.until_after(Duration::from_secs(120), "vault has a lasting problem", has_alert);
        tenants
    }

    /// Returns a cluster, a directory for the project `stack`, and a token for that stack.
    fn with_token_for(stack: &str) -> Self {
        let lab = Lab::cluster(&["m1"], &["w1"]);
        let (own, token) = (Project::new(&lab, stack), token_for(&lab, stack));
        Self { lab, own, token }
    }

    /// Copies an image within the registry as a client does, which uploads every layer with the token.
    fn push(&self, from: &str, to: &str) -> bool {
        let ([from, to], ip) = ([from, to].map(|name| name.split_once(':').unwrap()), self.lab.ip("m1"));
        let script = format!(
            r#"set -e; cd {directory}; from=http://127.0.0.1:4750/v2/{}; to=https://{ip}:4750/v2/{}
            get() {{ curl -sf --noproxy '*' "$@"; }}
            type=$(get -o manifest -w '%{{content_type}}' $from/manifests/{})
            for blob in $(grep -o 'sha256:[0-9a-f]*' manifest); do
                get -o blob $from/blobs/$blob
                get -k -u ci:{token} -H 'Content-Type: application/octet-stream' --data-binary @blob "$to/blobs/uploads/?digest=$blob"
            done
            get -k -u ci:{token} -X PUT -H "Content-Type: $type" --data-binary @manifest $to/manifests/{}"#,
            from.0,
            to.0,
            from.1,
            to.1,
            directory = self.lab.directory().display(),
            token = self.token
        );
        self.lab.shell("m1", &script).code == 0
    }

    fn run(&self, arguments: &str) -> CommandOutput {
        let client = format!("CLUSTER_HOST={} CLUSTER_TOKEN={} timeout 100 {}", self.lab.ip("m1"), self.token, binary().display());
        self.lab.shell("w1", &format!("cd {} && {client} {arguments} </dev/null", self.own.path().display()))
    }

    fn expect(&self, arguments: &str, is_allowed: bool) -> String {
        let output = self.run(arguments);
        assert!((output.code == 0) == is_allowed && output.code != 124, "{arguments}: {output:?}");
        output.out + &output.err
    }

    /// Returns everything that a change to `vault` would show in.
    fn vault(&self) -> Vec<String> {
        let names =
            ["service", "volume", "secret", "config", "network"].map(|noun| format!("{noun} ls --format '{{{{.Name}}}}' | grep vault"));
        let details = [
            "service inspect --format '{{json .Spec}}' vault-web vault-broken",
            "service ps -q vault-web",
            "volume inspect --format '{{json .Labels}}' vault_data",
            "secret inspect vault_key",
            "config inspect vault_note",
            "history -q -p vault",
            "env ls --format json -p vault",
            "image inspect vault-web",
            "exec vault-web ls -l /data",
        ];
        names.iter().map(String::as_str).chain(details).map(|command| cluster(&self.lab, command)).collect()
    }

    /// Calls every method with the names and IDs of the objects of `vault`.
    fn call_everything(&self, token: &str) -> Vec<Value> {
        let lists = ["service ps --no-trunc -q vault-web", "service inspect --format '{{.ID}}' vault-web"];
        let ids = lists.map(|list| cluster(&self.lab, list).lines().next().unwrap().to_owned()).join(" ");
        let names = "vault vault-web vault-broken vault_data vault_key vault_note vault-default vault.test vault-web:latest vault-pr";
        let markers = format!("vault,{PRIVATE},vault-web,vault_,{}", ids.replace(' ', ","));
        let program = built_binary("every_rpc");
        let output = self.lab.shell("w1", &format!("{} {} {token} {markers} {names} {ids}", program.display(), self.lab.address("m1")));
        assert_eq!(output.code, 0, "{}", output.err);
        output.json()
    }
}

fn token_for(lab: &Lab, stack: &str) -> String {
    lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", stack, stack]).out.trim().to_owned()
}

/// Returns a Dockerfile for an image that has `word` in `/mark`.
fn marked(word: &str) -> String {
    format!("FROM web\nRUN echo {word} >/mark\n")
}

#[test]
fn no_rpc_lets_a_token_read_or_change_another_stack() {
    let tenants = Tenants::new();
    let before = tenants.vault();
    let limited = tenants.call_everything(&tenants.token);
    let leaks = Vec::from_iter(limited.iter().filter(|it| it["leaks"] != serde_json::json!([])).map(Value::to_string));
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    assert_eq!(tenants.vault(), before);
    let refused = limited.iter().filter(|it| it["rule"] == "REFUSED");
    assert_eq!(Vec::from_iter(refused.filter(|it| !it["statuses"]["Ok"].is_null())), [] as [&Value; 0]);

    // The same requests must work for a token without limits, or they would prove nothing.
    let token = tenants.lab.run_ok("m1", &["token", "create", "--role", "deploy", "all"]).out;
    let unlimited = tenants.call_everything(token.trim());
    let is_same = |(one, other): &(&Value, &Value)| (&one["statuses"], &one["leaks"]) == (&other["statuses"], &other["leaks"]);
    let pairs = Vec::from_iter(limited.iter().zip(&unlimited).filter(|(one, _)| one["rule"] == "OWN_STACKS"));
    let unproven =
        Vec::from_iter(pairs.iter().copied().filter(is_same).map(|(one, _)| one["method"].as_str().unwrap().rsplit('/').next().unwrap()));
    let requests: u64 = limited.iter().map(|it| it["requests"].as_u64().unwrap()).sum();
    eprintln!("{requests} requests to {} methods, of which {} are about stacks", limited.len(), pairs.len());
    assert!(unproven.iter().all(|method| NOT_REACHED.contains(method)), "{unproven:?}");
    assert!(!cluster(&tenants.lab, "service ls").contains("vault-web"));
}

#[test]
fn a_token_works_in_its_own_stacks_and_reaches_no_other() {
    let tenants = Tenants::new();
    let before = tenants.vault();
    let lists = "status,ps,logs,history,env ls,stack ls,service ls,volume ls,secret ls,config ls,network ls,image ls,route ls,alerts,\
                 node ls,backup-target ls,certificate ls,top services --since 1h,events --since 1h --until 0s,stats --no-stream,exec web true,volume backup pr-1_data,env set A=b";
    for command in lists.split(',') {
        let output = tenants.expect(command, true);
        assert!(!output.contains("vault") && !output.contains(PRIVATE), "{command}: {output}");
    }
    let commands = "exec vault-web true,service logs vault-web,cp vault-web:/data/file .,service scale vault-web=0,service rm vault-web,\
                    deploy --yes -p vault,deploy --yes -p other,deploy --yes --from vault,rollback --yes -p vault,stack rm vault,\
                    env set -p vault KEY=x,env ls -p vault,history -p vault,volume restore --yes vault_data,volume rm --yes vault_data,\
                    config inspect vault_note,image build -t vault-web .,\
                    volume move --to w1 vault_data,volume move --to m1 vault_data,alerts unsilence vault-web,requests vault-web,\
                    token create --role deploy more,service create --name loose web";
    let is_refused = |output: &CommandOutput| [1, 3, 4].contains(&output.code) && !format!("{output:?}").contains(PRIVATE);
    let outputs = commands.split(',').map(|command| (command, tenants.run(command)));
    assert_eq!(Vec::from_iter(outputs.filter(|(_, output)| !is_refused(output)).map(|it| format!("{it:?}"))), [""; 0]);
    let files = [
        ("volumes: ['it:/it']", "volumes: {it: {name: vault_data}}"),
        ("volumes: ['it:/it']", "volumes: {it: {name: vault_data, external: true}}"),
        ("networks: [it]", "networks: {it: {name: vault-default, external: true}}"),
        ("secrets: [it]", "secrets: {it: {name: vault_key, external: true}}"),
        ("configs: [it]", "configs: {it: {name: vault_note, external: true}}"),
        ("x-route: 'http://vault.test/admin'", ""),
        ("x-route: 'http://other.test'", ""),
        ("x-route: 'http://b.pr.test,forward-auth=http://vault-web:80/'", ""),
        ("volumes: ['/var/lib:/host']", ""),
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock']", ""),
        ("labels: {cluster.docker-access: full}", ""),
    ];
    for (key, top) in files {
        tenants.own.write("other.yaml", &format!("services: {{web: {{image: web, {key}}}}}\n{top}"));
        tenants.expect("deploy --yes -p pr-2 -f other.yaml", false);
    }
    tenants.own.write("other.yaml", "services: {web: {image: vault-web}}");
    tenants.expect("deploy --yes -p pr-2 -f other.yaml", false);
    tenants.own.write("Dockerfile", "FROM vault-web\nRUN cat /private\n");
    assert!(!tenants.expect("image build -t pr-1-copy .", false).contains(PRIVATE));

    // The Docker API has no endpoint for a token, because its port requires a client certificate.
    let headers = format!("-H 'Authorization: Bearer {}'", tenants.token);
    let docker = tenants.lab.shell("w1", &format!("curl -ksS --noproxy '*' {headers} https://{}:2376/services", tenants.lab.ip("m1")));
    assert!(docker.out.is_empty() && [35, 55, 56].contains(&docker.code), "{docker:?}");
    let registry = |path: &str| {
        let url = format!("https://{}:4750/v2/{path}", tenants.lab.ip("m1"));
        tenants.lab.shell("w1", &format!("curl -ksf --noproxy '*' -u ci:{} {url}", tenants.token))
    };
    let catalog = registry("_catalog").out;
    assert!(catalog.contains("pr-1-web") && !catalog.contains("vault"), "{catalog}");
    for path in ["tags/list", "manifests/latest"] {
        assert_eq!([registry(&format!("pr-1-web/{path}")).code, registry(&format!("vault-web/{path}")).code], [0, 22], "{path}");
    }
    tenants.expect("down --yes --volumes", true);
    assert_eq!(tenants.vault(), before);
}

#[test]
fn a_token_runs_and_builds_on_the_images_that_it_is_given_but_cannot_replace_them() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let (shop, own) = (Project::new(&lab, "shop"), Project::new(&lab, "pr-1"));
    shop.write("Dockerfile", "FROM web\nRUN echo shared >/base\n");
    shop.write("compose.yaml", "services: {db: {image: 'base:1'}}");
    ["image build -t base:1 .", "deploy"].into_iter().for_each(|command| drop(shop.run_ok(&lab, "m1", command)));
    own.write("Dockerfile", "FROM base:1\nRUN cp /base /copy\n");
    own.write("compose.yaml", "services: {db: {image: 'base:1'}, web: {build: .}}");
    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", "pr-*", "one"]).out.trim().to_owned();
    let mut tenants = Tenants { lab, own, token };
    for command in ["deploy --yes db", "deploy --yes web"] {
        assert!(tenants.expect(command, false).contains("--image"), "{command}");
    }
    let create =
        |image: &str| tenants.lab.try_run("m1", &["token", "create", "--role", "deploy", "--stack", "pr-*", "--image", image, "two"]);
    assert!(create("base:1").err.contains("without a tag"));
    tenants.token = create("docker.io/library/base").out.trim().to_owned();
    tenants.expect("deploy --yes", true);
    assert!(tenants.expect("exec web cat /copy", true).contains("shared"));
    tenants.own.write("compose.yaml", "services: {db: {image: 'base:1'}, web: {build: ., image: shop/app}}");
    assert!(tenants.expect("deploy --yes --no-build", true).contains("no changes"));
    for command in ["image build -t base:1 .", "image rm base:1", "exec shop-db true"] {
        tenants.expect(command, false);
    }
}

#[test]
fn the_data_of_a_removed_stack_does_not_pass_to_a_token_for_a_shorter_name() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.create_hosts_target("m1", "--schedule never --verify never");
    let own = Project::new(&lab, "shop");
    own.write("compose.yaml", "services: {db: {image: web, stop_grace_period: 1s, volumes: ['data:/data']}}\nvolumes: {data: }");
    cluster(&lab, "volume create shop-wiki_data");
    for stack in ["shop", "shop_crm"] {
        for command in ["deploy -p STACK", "exec STACK-db touch /data/file", "volume backup STACK_data", "down --yes --volumes -p STACK"] {
            own.run_ok(&lab, "m1", &command.replace("STACK-", &format!("{}-", stack.replace('_', "-"))).replace("STACK", stack));
        }
    }
    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", "shop", "ci"]).out.trim().to_owned();
    let tenants = Tenants { lab, own, token };
    tenants.expect("volume restore --yes --file file -o copy shop_data", true);
    for command in
        ["volume restore --yes --file file -o other shop_crm_data", "volume create shop_crm_data", "volume rm --yes shop-wiki_data"]
    {
        tenants.expect(command, false);
    }
    assert!(!tenants.expect("volume prune --all --yes", true).contains("wiki"));
}

#[test]
fn a_token_does_not_choose_the_image_of_another_stack() {
    let mut tenants = Tenants::with_token_for("redis");
    let (lab, shop) = (&tenants.lab, Project::new(&tenants.lab, "shop"));
    tenants.own.write("Dockerfile", &marked("planted"));
    tenants.expect("image build -t redis:7 .", true);
    assert!(tenants.push("redis:7", "redis:8"));

    // Its own stack runs the image and builds on it, even if it asks for no lookup.
    tenants.own.write("Dockerfile", "FROM redis:8\nRUN cp /mark /copy\n");
    tenants.own.write("compose.yaml", "services: {db: {image: 'redis:7'}, app: {build: .}}");
    tenants.expect("deploy --yes", true);
    assert!(tenants.expect("exec app cat /copy", true).contains("planted"));
    tenants.expect("service update --no-resolve-image --image redis:8 redis-db", true);
    assert!(tenants.expect("exec db cat /mark", true).contains("planted"));
    assert!(cluster(lab, "image inspect redis:7").contains("redis:7"));

    // No external registry is reachable, so all other uses of the name find no image.
    let mut planted = Vec::new();
    for tag in ["redis:7", "redis:8"] {
        shop.write("compose.yaml", &format!("services: {{cache: {{image: '{tag}'}}}}"));
        shop.run_ok(lab, "m1", "deploy --yes --detach");
        planted.extend(cluster(lab, "service inspect --format '{{json .Spec}}' shop-cache").contains(&format!("{tag}@")).then_some(tag));
    }
    shop.write("Dockerfile", "FROM redis:7\n");
    for command in ["image build -t shop-app .", "image build --node w1 -t shop-app .", "image pull redis:7"] {
        planted.extend((shop.try_run(lab, "m1", command).code == 0).then_some(command));
    }
    assert_eq!(planted, [""; 0]);
    assert_eq!(lab.running("m1", "shop-cache").len(), 0, "a node has resolved the tag");

    // An operator can choose the image, or share its name.
    shop.write("compose.yaml", "services: {cache: {image: 'localhost:4750/redis:7'}, other: {image: 'redis:8'}}");
    ["image tag redis:8 redis:8", "deploy --yes"].into_iter().for_each(|command| drop(shop.run_ok(lab, "m1", command)));
    assert_eq!(["cache", "other"].map(|key| cluster(lab, &format!("exec shop-{key} cat /mark"))), ["planted\n"; 2]);

    tenants.token =
        lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", "blog", "--image", "redis", "blog"]).out.trim().to_owned();
    for (tag, is_shared) in [("redis:7", false), ("redis:8", true)] {
        tenants.own.write("Dockerfile", &format!("FROM {tag}\n"));
        tenants.expect("image build -t blog-app .", is_shared);
    }
}

#[test]
fn a_token_replaces_the_builds_of_its_stack_but_no_image_that_an_operator_has_added() {
    let tenants = Tenants::with_token_for("redis");
    let (lab, own, shop) = (&tenants.lab, &tenants.own, Project::new(&tenants.lab, "shop"));
    own.write("Dockerfile", &marked("genuine"));
    own.write("compose.yaml", "services: {app: {build: ., stop_grace_period: 1s}}");
    ["image build -t redis:7 .", "deploy"].into_iter().for_each(|command| drop(own.run_ok(lab, "m1", command)));
    own.write("Dockerfile", &marked("planted"));
    tenants.expect("deploy --yes", true);
    assert!(tenants.expect("exec app cat /mark", true).contains("planted"));

    assert!(tenants.expect("image build -t redis:7 .", false).contains("cluster image rm redis:7"));
    assert!(!tenants.push("redis-app:latest", "redis:7"));
    let url = format!("https://{}:4750/v2/redis/manifests/7", lab.ip("m1"));
    assert_eq!(lab.shell("w1", &format!("curl -ksf --noproxy '*' -X DELETE -u ci:{} {url}", tenants.token)).code, 22);
    shop.write("compose.yaml", "services: {cache: {image: 'redis:7'}}");
    shop.run_ok(lab, "m1", "deploy");
    assert_eq!(cluster(lab, "exec shop-cache cat /mark"), "genuine\n");
}

#[test]
fn a_token_reads_no_image_of_another_stack_by_its_digest_or_id() {
    let tenants = Tenants::with_token_for("staging");
    let (lab, own, shop) = (&tenants.lab, &tenants.own, Project::new(&tenants.lab, "shop"));
    for (project, word) in [(&shop, PRIVATE), (own, "own")] {
        project.write("Dockerfile", &marked(word));
        project.write("compose.yaml", "services: {app: {build: ., stop_grace_period: 1s, deploy: {mode: global}}}");
    }
    shop.run_ok(lab, "m1", "deploy");
    tenants.expect("deploy --yes", true);
    let content = |name: &str| {
        let manifest =
            format!("curl -si --noproxy '*' http://127.0.0.1:4750/v2/{name}/manifests/latest | grep -o 'sha256:[0-9a-f]*' | uniq");
        let digests = lab.shell("m1", &manifest).out;
        [0, 1].map(|line| digests.lines().nth(line).unwrap().to_owned())
    };
    let ([digest, id], [own_digest, _]) = (content("shop-app"), content("staging-app"));

    let mut accepted = Vec::new();
    let mut refuse = |command: &str, image: &str, reason: &str| {
        let output = tenants.run(command);
        if output.code == 0 || !output.err.contains(reason) {
            accepted.push(format!("{command} with {image}: {output:?}"));
        }
    };
    let named = [format!("staging/web@{digest}"), format!("web:latest@{digest}"), format!("localhost:4750/staging-app@{id}"), id.clone()];
    for image in named.iter().map(String::as_str).chain([&id[7..19], &id[..19]]) {
        own.write("other.yaml", &format!("services: {{copy: {{image: '{image}', deploy: {{replicas: 0}}}}}}"));
        refuse("deploy --yes --detach -f other.yaml", image, "another stack");
        refuse("run -f other.yaml copy cat /mark", image, "another stack");
        refuse(&format!("service update --detach --image {image} staging-app"), image, "another stack");
    }
    for image in named.iter().map(String::as_str).chain([&id[..19]]) {
        let mount = format!("FROM web\nRUN --mount=from={image},target=/it cp /it/mark /");
        for dockerfile in [format!("FROM {image}"), format!("FROM web\nCOPY --from={image} /mark /"), mount] {
            own.write("Dockerfile", &dockerfile);
            refuse("image build -t staging-copy .", &dockerfile, "another stack");
        }
    }
    assert!(accepted.is_empty(), "{accepted:#?}");

    own.write("Dockerfile", &format!("FROM staging-app@{own_digest}"));
    tenants.expect("image build -t staging-copy .", true);
    // A token that has the content may push it, although another stack has the same.
    assert!(tenants.push("shop-app:latest", "staging/web:1"));
    tenants.expect(&format!("service update --image staging/web@{digest} staging-app"), true);
}
