//! Reconciles this host's router processes and listening sockets with the view. Each call starts
//! from the actual state, so the daemon can crash at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::{NetworkPart, NetworkProblems, Scheme, SyncSet, ViewItem, ViewItems};
use rustix::net::sockopt;
use tokio::net::TcpSocket;
use tokio::sync::Notify;

use super::handle::RouterHandle;
use crate::control_socket::CertificateBundle;

/// The listen backlog. The kernel may cap it.
const BACKLOG: u32 = 65_535;
/// The idle time after which TCP keepalive probes are sent to a client.
const TCP_KEEPALIVE_IDLE: Duration = Duration::from_secs(120);

/// Manages the router processes and listening sockets of this host.
pub(super) struct RouterSupervisor {
    directory: PathBuf,
    wake: Arc<Notify>,
    /// The routers. The active one is last.
    members: Vec<RouterHandle>,
    ports: BTreeMap<Scheme, OwnedFd>,
    /// The part of the view that routers need, or `None` until there is a view.
    view: Option<Arc<ViewItems>>,
    /// Whether the managers have sent a view to this daemon.
    pub(super) is_current: bool,
    /// The ports that must be open. Every route needs port 80 for redirects and ACME challenges.
    wanted: BTreeSet<Scheme>,
}

impl RouterSupervisor {
    pub(super) async fn discover(directory: PathBuf, wake: Arc<Notify>) -> Self {
        let (mut members, mut ports) = (Vec::new(), BTreeMap::new());
        for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
            members.extend(RouterHandle::adopt(entry.path(), &mut ports, &wake).await);
        }
        members.sort_by_key(|member| (member.accepts(), member.is_fresh()));
        Self { directory, wake, members, ports, view: None, is_current: false, wanted: BTreeSet::new() }
    }

    pub(super) fn set_view(&mut self, view: &ViewItems) {
        let (mut needed, mut wanted) = (ViewItems::new(), BTreeSet::new());
        for (key, item) in view {
            match &**item {
                ViewItem::Routing(routing) if routing.is_off => return self.set_view(&ViewItems::new()),
                ViewItem::Service(cluster_types::ServiceView { routes: Some(routes), .. }) => {
                    wanted.extend(routes.list.iter().flat_map(|route| [Scheme::Http, route.scheme]));
                }
                ViewItem::Own(_) | ViewItem::Routing(_) => {}
                ViewItem::Peer(_) | ViewItem::Network(_) | ViewItem::Service(_) => continue,
            }
            needed.insert(*key, Arc::clone(item));
        }
        (self.view, self.wanted) = (Some(Arc::new(needed)), wanted);
    }

    /// Brings the routers and ports to the desired state, and returns their failures.
    pub(super) async fn reconcile(&mut self, certificates: Option<&Arc<SyncSet<CertificateBundle>>>) -> NetworkProblems {
        let knows_better = !self.is_current && self.members.last().is_some_and(RouterHandle::serves_inherited_view);
        let Some(view) = self.view.clone().filter(|_| !knows_better) else { return Vec::new() };
        let mut problems = Vec::new();
        for mut member in std::mem::take(&mut self.members) {
            match member.sync(&view, certificates).await {
                Ok(()) => self.members.push(member),
                // Running out of file descriptors in the daemon does not mean that the router has
                // failed.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                    problems.push((NetworkPart::Router, format!("the router could not be updated: {error}")));
                    self.members.push(member.reset_sync_state());
                }
                Err(error) => member.kill(&error),
            }
        }
        problems.extend(self.open_ports(certificates.is_some()));
        if let Err(error) = self.ensure_active_router(&view, certificates).await {
            problems.push((NetworkPart::Router, format!("the router for ports 80 and 443 failed to start: {error}")));
        }
        problems
    }

    /// Opens the required ports. Port 443 is not opened until the certificates have arrived: a
    /// client tries the host name's next address if its connection is refused, but gives up if the
    /// TLS handshake fails.
    fn open_ports(&mut self, has_keys: bool) -> NetworkProblems {
        self.ports.retain(|_, _| !self.wanted.is_empty());
        let mut problems = Vec::new();
        for scheme in self.wanted.iter().filter(|scheme| has_keys || **scheme == Scheme::Http) {
            if !self.ports.contains_key(scheme) {
                match listen(scheme.port()) {
                    Ok(socket) => drop(self.ports.insert(*scheme, socket)),
                    Err(error) => {
                        problems.push((NetworkPart::RouterPort, format!("port {} cannot be opened for routes: {error}", scheme.port())))
                    }
                }
            }
        }
        problems
    }

    /// Starts a new router if needed and retires the others. The new router accepts connections
    /// before the old one stops. An outdated router is not replaced until this daemon has received
    /// the certificates, because the new router would have none.
    async fn ensure_active_router(
        &mut self,
        view: &Arc<ViewItems>,
        certificates: Option<&Arc<SyncSet<CertificateBundle>>>,
    ) -> io::Result<()> {
        let stays = self.members.last().is_some_and(|last| last.accepts() && (last.is_fresh() || certificates.is_none()));
        self.ports.retain(|scheme, _| stays || certificates.is_some() || *scheme == Scheme::Http);
        if !stays && !self.ports.is_empty() {
            let mut next = RouterHandle::start(&self.directory)?;
            next.sync(view, certificates).await.inspect_err(|error| next.kill(error))?;
            next.watch(&self.wake);
            self.members.push(next);
        }
        let mut members = self.members.iter_mut().rev();
        if !self.ports.is_empty()
            && let Some(last) = members.next()
        {
            last.listen(&self.ports).await?;
        }
        for member in members {
            member.retire().await?;
        }
        Ok(())
    }

    pub(super) fn draining(&self) -> BTreeSet<Ipv4Addr> {
        self.members.iter().flat_map(|member| &member.answering).copied().collect()
    }

    pub(super) fn sockets(&self) -> Vec<PathBuf> {
        self.members.iter().map(|member| member.socket.clone()).collect()
    }
}

/// Listens on all addresses, including IPv6 if the host supports it. Accepted connections inherit
/// the socket options.
fn listen(port: u16) -> io::Result<OwnedFd> {
    let (socket, any) = match TcpSocket::new_v6() {
        Ok(socket) => sockopt::set_ipv6_v6only(&socket, false).map(|()| (socket, IpAddr::from(Ipv6Addr::UNSPECIFIED)))?,
        Err(_) => (TcpSocket::new_v4()?, Ipv4Addr::UNSPECIFIED.into()),
    };
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?;
    socket.set_keepalive(true)?;
    sockopt::set_tcp_keepidle(&socket, TCP_KEEPALIVE_IDLE)?;
    socket.bind((any, port).into())?;
    Ok(socket.listen(BACKLOG)?.into_std()?.into())
}
