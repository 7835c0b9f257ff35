//! Generates a container's `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`. The contents are
//! built by pure functions.

use std::fmt::Write as _;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use cluster_network::dns::{DOCKER_RESOLVER, RESOLVER};
use cluster_types::{ContainerSpec, HOST_GATEWAY, NetworkMode};

use crate::ContainerConfig;
use crate::record::{ContainerDir, Record};

/// Writes the three files to the container's directory. `host` is the host's address as seen from
/// the container. `parent` is the container whose files a sidecar shares.
pub(super) fn write(
    directory: &ContainerDir,
    record: &Record,
    host: Option<Ipv4Addr>,
    parent: Option<(&ContainerDir, &Record)>,
) -> io::Result<()> {
    let spec = &record.config.spec.container;
    let (base, names, host) = match &record.config.spec.network {
        NetworkMode::Host => (
            std::fs::read_to_string("/etc/hosts").unwrap_or_default(),
            external_resolv_conf(spec, &read_host_resolv_conf()),
            Some(Ipv4Addr::LOCALHOST),
        ),
        NetworkMode::Default | NetworkMode::Service(_) => {
            (LOCAL_HOSTS.to_owned(), cluster_resolv_conf(spec, &read_host_resolv_conf()), host)
        }
        NetworkMode::None => (LOCAL_HOSTS.to_owned(), external_resolv_conf(spec, &read_host_resolv_conf()), None),
    };
    std::fs::write(directory.hostname(), format!("{}\n", record.hostname))?;
    let mounted = directory.mounted_hostname(record);
    if let Some(parent) = mounted.parent().filter(|_| mounted != directory.hostname()) {
        std::fs::create_dir_all(parent)?;
        link(&directory.hostname(), &mounted)?;
    }
    // A sidecar has a separate file only if it has settings of its own for that file.
    let has_own_resolver = !spec.dns_search.is_empty() || !spec.dns_options.is_empty();
    match parent.filter(|_| !has_own_resolver) {
        Some((shared, _)) => link(&shared.resolv_conf(), &directory.resolv_conf())?,
        None => replace(&directory.resolv_conf(), &names)?,
    }
    let base = match parent {
        Some((shared, parent)) if spec.hosts.is_empty() && record.hostname == parent.hostname => {
            return link(&shared.hosts(), &directory.hosts());
        }
        // The parent can write to its file, so its entries are generated again instead of being read.
        Some((_, parent)) => hosts(base, &parent.config, &parent.hostname, host),
        None => base,
    };
    replace(&directory.hosts(), &hosts(base, &record.config, &record.hostname, host))
}

/// Shares a file of another container. A VPN client that rewrites its resolv.conf then also
/// redirects the queries of its sidecars, as in Docker.
fn link(original: &Path, path: &Path) -> io::Result<()> {
    unlink(path)?;
    std::fs::hard_link(original, path)
}

/// Writes a new file. Overwriting the old one would affect the containers that share it.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    unlink(path)?;
    std::fs::write(path, text)
}

fn unlink(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The default entries of `/etc/hosts`, the same as Docker's.
const LOCAL_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\nff00::0\tip6-mcastprefix\n\
                           ff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";

/// Appends the spec's extra hosts, then maps the container's hostname to its address in each
/// network, in network order.
fn hosts(mut text: String, config: &ContainerConfig, hostname: &str, host: Option<Ipv4Addr>) -> String {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    for entry in &config.spec.container.hosts {
        let Some((name, address)) = entry.split_once(':') else { continue };
        let address = if address == HOST_GATEWAY { host.map(|host| host.to_string()) } else { Some(address.to_owned()) };
        if let Some(address) = address {
            let _ = writeln!(text, "{address}\t{name}");
        }
    }
    // As in Docker, the fully qualified name comes first.
    let whole = config.spec.container.domain.as_ref().map(|domain| format!("{hostname}.{domain} ")).unwrap_or_default();
    // Programs such as Erlang look up the first label. In other services, that label is the name of
    // the service, as in `web.3`.
    let label = hostname.split_once('.').filter(|_| config.follows_docker()).map(|(label, _)| format!(" {label}")).unwrap_or_default();
    for has in &config.addresses {
        let _ = writeln!(text, "{}\t{whole}{hostname}{label}", has.address);
    }
    text
}

/// Returns the resolv.conf for a container in a cluster network. The node's DNS server resolves the
/// cluster's names and forwards all others. With `ndots:0` a name is tried before any search domain
/// is appended, so the cluster's names are not sent to external servers.
fn cluster_resolv_conf(spec: &ContainerSpec, host_resolv_conf: &str) -> String {
    let search = if spec.dns_search.is_empty() { search_domains(host_resolv_conf) } else { spec.dns_search.join(" ") };
    let has_dots = spec.dns_options.iter().any(|option| option.starts_with("ndots:"));
    let dots = Some("ndots:0".to_owned()).filter(|_| !has_dots);
    let options: Vec<String> = dots.into_iter().chain(spec.dns_options.iter().cloned()).collect();
    let server = if spec.compose.is_some() { DOCKER_RESOLVER } else { RESOLVER };
    format!("nameserver {server}\noptions {}\nsearch {search}\n", options.join(" "))
}

/// Returns the search domains from the last `search` or `domain` line of a resolv.conf. Returns `.`
/// if there are none, because resolvers would otherwise derive a search domain from a hostname such
/// as `web.3`.
fn search_domains(resolv_conf: &str) -> String {
    let domains = |line: &str| {
        let mut words = line.split(['#', ';']).next()?.split_whitespace();
        matches!(words.next()?, "search" | "domain").then(|| words.collect::<Vec<_>>().join(" "))
    };
    resolv_conf.lines().filter_map(domains).rfind(|domains| !domains.is_empty()).unwrap_or_else(|| ".".to_owned())
}

fn read_host_resolv_conf() -> String {
    std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default()
}

/// Returns the resolv.conf for a container outside the cluster's networks: the host's file with the
/// spec's overrides.
fn external_resolv_conf(spec: &ContainerSpec, hosts: &str) -> String {
    let given = [
        ("nameserver", spec.dns.clone()),
        ("search", Some(spec.dns_search.join(" ")).filter(|search| !search.is_empty()).into_iter().collect()),
        ("options", Some(spec.dns_options.join(" ")).filter(|options| !options.is_empty()).into_iter().collect()),
    ];
    // Custom DNS servers replace the whole file, because the host's search domains do not apply to
    // them. Compose keeps the other lines.
    let keeps_others = spec.dns.is_empty() || spec.compose.is_some();
    let is_kept = |line: &&str| {
        let word = line.split_whitespace().next().unwrap_or_default();
        keeps_others && given.iter().all(|(key, lines)| lines.is_empty() || *key != word && !(*key == "search" && word == "domain"))
    };
    let kept = hosts.lines().filter(is_kept).map(str::to_owned);
    let own = given.iter().flat_map(|(key, lines)| lines.iter().map(move |line| format!("{key} {line}")));
    kept.chain(own).map(|line| line + "\n").collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_types::{NetworkId, ServiceId, TaskAddress, TaskId, TaskSpec};

    use super::*;

    fn config(addresses: &[[u8; 4]]) -> ContainerConfig {
        let mut spec = TaskSpec::default();
        spec.container.hosts = vec!["db:192.0.2.9".to_owned()];
        let has = |(number, address): (u128, &[u8; 4])| TaskAddress { network: NetworkId::from_bits(number), address: (*address).into() };
        ContainerConfig {
            task: TaskId::from_bits(1),
            service: ServiceId::from_bits(1),
            name: "web.1".to_owned(),
            spec: Arc::new(spec),
            ports: Vec::new(),
            addresses: (1..).zip(addresses).map(has).collect(),
            generic: Default::default(),
            network_parent: None,
            counts_ports: false,
            standalone: None,
        }
    }

    #[test]
    fn the_hosts_file_names_the_container_at_each_of_its_addresses() {
        let text = hosts("127.0.0.1\tlocalhost".to_owned(), &config(&[[10, 196, 0, 5], [10, 200, 0, 7]]), "web.1", None);
        assert_eq!(text, "127.0.0.1\tlocalhost\n192.0.2.9\tdb\n10.196.0.5\tweb.1\n10.200.0.7\tweb.1\n");
        assert_eq!(hosts(String::new(), &config(&[]), "web.1", None), "192.0.2.9\tdb\n");
        let mut named = config(&[[10, 196, 0, 5]]);
        let spec = Arc::make_mut(&mut named.spec);
        spec.container.hosts = vec![format!("host.docker.internal:{HOST_GATEWAY}")];
        spec.container.domain = Some("shop.example".to_owned());
        let text = |host| hosts(String::new(), &named, "web", host);
        assert_eq!(text(Some(Ipv4Addr::new(10, 192, 0, 1))), "10.192.0.1\thost.docker.internal\n10.196.0.5\tweb.shop.example web\n");
        assert_eq!(text(None), "10.196.0.5\tweb.shop.example web\n");
    }

    #[test]
    fn a_container_outside_cluster_networks_uses_the_dns_servers_of_its_spec() {
        let spec = ContainerSpec { dns: vec!["192.0.2.53".to_owned(), "192.0.2.54".to_owned()], ..ContainerSpec::default() };
        let hosts = "search office.example\nnameserver 192.0.2.1\n";
        assert_eq!(external_resolv_conf(&spec, hosts), "nameserver 192.0.2.53\nnameserver 192.0.2.54\n");
        assert_eq!(external_resolv_conf(&ContainerSpec::default(), hosts), hosts);
        let searches = ContainerSpec { dns_search: vec!["a.example".to_owned(), "b.example".to_owned()], ..ContainerSpec::default() };
        assert_eq!(external_resolv_conf(&searches, hosts), "nameserver 192.0.2.1\nsearch a.example b.example\n");
    }

    #[test]
    fn a_compose_container_finds_the_first_label_of_its_hostname_and_keeps_the_hosts_search_domains() {
        let mut config = config(&[[10, 196, 0, 5]]);
        let container = &mut Arc::make_mut(&mut config.spec).container;
        (container.compose, container.hosts, container.dns) = (Some(Box::default()), Vec::new(), vec!["192.0.2.53".to_owned()]);
        assert_eq!(hosts(String::new(), &config, "queue.shop.example", None), "10.196.0.5\tqueue.shop.example queue\n");
        let text = external_resolv_conf(&config.spec.container, "search office.example\nnameserver 192.0.2.1\n");
        assert_eq!(text, "search office.example\nnameserver 192.0.2.53\n");
    }

    #[test]
    fn the_hosts_search_domains_are_inherited() {
        let host = "domain old.example\nnameserver 192.0.2.1\nsearch\ta.example  b.example # office\n# search c.example\noptions ndots:5\n";
        let expected = format!("nameserver {RESOLVER}\noptions ndots:0\nsearch a.example b.example\n");
        assert_eq!(cluster_resolv_conf(&ContainerSpec::default(), host), expected);
    }

    #[test]
    fn cluster_names_are_tried_before_search_domains() {
        assert_eq!(cluster_resolv_conf(&ContainerSpec::default(), ""), format!("nameserver {RESOLVER}\noptions ndots:0\nsearch .\n"));
        let spec = ContainerSpec {
            dns_search: vec!["a.example".to_owned()],
            dns_options: vec!["timeout:1".to_owned()],
            ..ContainerSpec::default()
        };
        assert_eq!(
            cluster_resolv_conf(&spec, "search host.example"),
            format!("nameserver {RESOLVER}\noptions ndots:0 timeout:1\nsearch a.example\n")
        );
    }
}
