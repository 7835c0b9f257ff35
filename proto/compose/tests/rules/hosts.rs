//! Tests that a service's host access settings are converted to its spec or reported.

use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, Stack, stack};
use cluster_types::{HostNamespace, NetworkMode, PublishMode};

use super::{layers, service};

struct Nothing;

impl LocalFiles for Nothing {
    fn read_entry(&self, _: &str) -> Result<LocalEntry, String> {
        Ok(LocalEntry::Missing)
    }

    fn read_tree(&self, _: &str) -> Result<Option<LocalTree>, String> {
        Ok(None)
    }
}

fn convert(keys: &str) -> Result<Stack, String> {
    let loaded = layers(&[&service(keys)]).unwrap_or_else(|problems| panic!("{keys}:\n{problems}"));
    stack(&loaded, &Nothing).map_err(|problems| problems.to_string())
}

#[test]
fn host_access_settings_map_to_container_spec_fields() {
    let keys = "privileged: true\npid: host\nipc: private\ncgroup: host\ndevices: ['/dev/snd', '/dev/sda:/dev/disk:r']\n\
                device_cgroup_rules: ['c 1:* r']\nsecurity_opt: ['seccomp:unconfined', 'no-new-privileges:true']\n\
                extra_hosts: ['up:host-gateway']\ndns_search: a.b\ndns_opt: [timeout:1]\ndomainname: shop.example\n\
                logging: {driver: json-file, options: {max-size: 10m}}";
    let stack = convert(keys).unwrap();
    assert!(stack.notes.is_empty(), "{:?}", stack.notes);
    let container = &stack.services[0].spec.task.container;
    let isolation = &container.isolation;
    assert!(isolation.privileged && container.no_new_privileges && isolation.without.len() == 1);
    assert_eq!(isolation.shares, [HostNamespace::Pid, HostNamespace::Cgroup].into());
    assert_eq!(isolation.devices.iter().map(|device| device.access.as_str()).collect::<Vec<_>>(), ["rwm", "r"]);
    assert_eq!(
        (container.logging.max_file_bytes(), container.hosts.as_slice()),
        (Some(10 << 20), ["up:host-gateway".to_owned()].as_slice())
    );
    assert_eq!((container.dns_search.len(), container.dns_options.len(), container.domain.as_deref()), (1, 1, Some("shop.example")));
}

#[test]
fn docker_socket_access_is_read_only_unless_overridden() {
    let socket = "volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']";
    for (keys, mounts, access, note) in [
        (socket.to_owned(), 1, None, Some("read-only")),
        (format!("{socket}\nx-docker-access: full"), 1, Some("full"), None),
        (format!("{socket}\nuse_api_socket: true\nx-docker-access: none"), 1, Some("none"), Some("does not pass registry credentials")),
        ("use_api_socket: true\nx-docker-access: full".to_owned(), 1, Some("full"), Some("does not pass registry credentials")),
        ("x-docker-access: read".to_owned(), 0, Some("read"), Some("has no effect")),
    ] {
        let stack = convert(&keys).unwrap();
        let container = &stack.services[0].spec.task.container;
        assert_eq!((container.mounts.len(), container.labels.get("cluster.docker-access").map(String::as_str)), (mounts, access), "{keys}");
        assert!(stack.notes.len() == note.iter().len() && note.is_none_or(|note| stack.notes[0].what.contains(note)), "{:?}", stack.notes);
    }
    assert!(convert("x-docker-access: true").unwrap_err().contains("none, read or full"));
}

#[test]
fn a_port_with_a_host_ip_is_published_only_on_that_address() {
    let stack = convert("ports: ['127.0.0.1:5432:5432', '0.0.0.0:80:80', '[::1]:81:81']").unwrap();
    let ports = &stack.services[0].spec.ports;
    assert_eq!(
        ports.iter().map(|port| (port.mode, port.address.map(|address| address.to_string()))).collect::<Vec<_>>(),
        [(PublishMode::Host, Some("127.0.0.1".to_owned())), (PublishMode::Ingress, None)]
    );
    assert_eq!(stack.notes.len(), 2, "{:?}", stack.notes);
}

#[test]
fn ignored_settings_give_notes_and_unsupported_ones_give_errors() {
    for (keys, said) in [
        ("logging: {driver: splunk}", "the logging driver splunk is not supported"),
        ("logging: {driver: json-file, options: {compress: 'true'}}", "compress is ignored"),
        ("networks: {default: {ipv6_address: 'fd00::5'}}", "ipv6_address is ignored"),
        ("cpu_count: 2", "cpu_count is ignored"),
        ("network_mode: host\nports: ['80:80']", "ports is ignored"),
        ("storage_opt: {size: 1G}", "storage_opt is ignored"),
        ("mem_swappiness: 10", "mem_swappiness is ignored"),
        ("oom_kill_disable: true", "oom_kill_disable is ignored"),
    ] {
        let notes = convert(keys).unwrap().notes;
        assert!(notes.len() == 1 && notes[0].what.contains(said), "{keys}: {notes:?}");
    }
    for (keys, why) in [
        ("pre_stop: [{command: []}]", "the hook has no command"),
        ("pid: 'container:x'", "the namespace container:x cannot be shared"),
        ("network_mode: 'container:x'", "the network mode container:x is not supported"),
        ("networks: {default: {ipv4_address: 10.0.0.5}}", "10.0.0.5 is not in any subnet defined for this network"),
        ("security_opt: ['seccomp:own.json']", "seccomp:own.json is not supported"),
    ] {
        let problems = convert(keys).unwrap_err();
        assert!(problems.contains(why), "{keys}: {problems}");
    }
}

#[test]
fn services_can_share_a_network_namespace_and_request_static_addresses() {
    let file = "services:
  vpn: {image: x, container_name: tunnel, networks: {back: {ipv4_address: 10.9.0.5}}}
  app: {image: x, network_mode: 'service:vpn'}
  web: {image: x, network_mode: 'container:tunnel'}
networks: {back: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}";
    let of = |file: &str| stack(&layers(&[file]).unwrap(), &Nothing).map_err(|problems| problems.to_string());
    let made = of(file).unwrap();
    let networks = made.services.iter().map(|service| (service.spec.task.network.clone(), service.networks.len()));
    let shared = || NetworkMode::Service("project-vpn".to_owned());
    assert_eq!(networks.collect::<Vec<_>>(), [(shared(), 0), (NetworkMode::Default, 1), (shared(), 0)]);
    let address = made.services[1].networks[0].address.unwrap();
    assert_eq!((address.octets(), made.notes.len()), ([10, 9, 0, 5], 1));
    let said = of(&file.replace("'service:vpn'", "'service:vpn', ports: ['80:80']")).unwrap_err();
    assert!(said.contains("cannot publish ports") && said.contains("publish them in services.vpn.ports"), "{said}");
}

#[test]
fn the_names_of_containers_networks_and_links_are_kept_as_written() {
    let keys = "container_name: My_Web\nlinks: [db, 'db:sql']";
    let file = format!("{}  db: {{image: x, container_name: db1}}\n  side: {{image: x, network_mode: 'container:db1'}}", service(keys));
    let stack = stack(&layers(&[&file]).unwrap(), &Nothing).unwrap();
    let spec = |key: &str| &stack.services.iter().find(|service| service.key == key).unwrap().spec;
    let options = spec("web").compose().unwrap();
    assert_eq!((options.fixed_name.as_str(), options.network_names.first().unwrap().as_str()), ("My_Web", "project_default"));
    assert_eq!(options.links.keys().collect::<Vec<_>>(), ["db", "db-1", "sql"]);
    assert_eq!(spec("side").task.container.hostname, None, "a sidecar gets the host name of its parent");
}

#[test]
fn security_options_and_mount_modes_reach_the_spec() {
    let stack = convert("security_opt: ['apparmor:mine', 'label:type:web_t']\nvolumes: ['/a:/a:ro,rslave,Z', '/b:/b:rshared,z']").unwrap();
    let container = &stack.services[0].spec.task.container;
    assert_eq!(container.isolation.confinement.texts().collect::<Vec<_>>(), ["apparmor=mine", "label=type:web_t"]);
    assert_eq!(container.mounts.iter().flat_map(|mount| mount.sharing.modes()).collect::<Vec<_>>(), ["rslave", "Z", "rshared", "z"]);
    assert!(convert("security_opt: ['label:kind:a']").is_err());
}
