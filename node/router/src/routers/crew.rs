//! The routers of this host and its ports, brought to what the view asks for. Each call looks at what is, so a daemon may die at any point of it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Items, Scheme, ViewItem, ViewItems};
use rustix::net::sockopt;
use tokio::net::TcpSocket;
use tokio::sync::Notify;

use super::member::Member;
use crate::line::Bundle;

/// Connections that wait to be accepted; the kernel may allow fewer.
const BACKLOG: u32 = 65_535;
/// After so long a silent client is asked whether it is still there.
const SILENCE: Duration = Duration::from_secs(120);

/// See the module.
pub(super) struct Crew {
    folder: PathBuf,
    wake: Arc<Notify>,
    /// The one that is to be at the ports comes last.
    members: Vec<Member>,
    ports: BTreeMap<Scheme, OwnedFd>,
    /// What routers need of the view; none before there is one.
    view: Option<Arc<ViewItems>>,
    /// Whether the managers have sent a view to this daemon.
    pub(super) is_current: bool,
    /// Port 80 is needed for every route: for redirects and proofs.
    wanted: BTreeSet<Scheme>,
}

impl Crew {
    pub(super) async fn find(folder: PathBuf, wake: Arc<Notify>) -> Self {
        let (mut members, mut ports) = (Vec::new(), BTreeMap::new());
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            members.extend(Member::find(entry.path(), &mut ports, &wake).await);
        }
        members.sort_by_key(|member| (member.accepts(), member.is_fresh()));
        Self { folder, wake, members, ports, view: None, is_current: false, wanted: BTreeSet::new() }
    }

    pub(super) fn see(&mut self, view: &ViewItems) {
        let (mut needed, mut wanted) = (ViewItems::new(), BTreeSet::new());
        for (key, item) in view {
            match &**item {
                ViewItem::Routing(routing) if routing.is_off => return self.see(&ViewItems::new()),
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

    /// Says what could not be done.
    pub(super) async fn settle(&mut self, certificates: Option<&Arc<Items<Bundle>>>) -> Vec<String> {
        let knows_better = !self.is_current && self.members.last().is_some_and(Member::serves_by_itself);
        let Some(view) = self.view.clone().filter(|_| !knows_better) else { return Vec::new() };
        let mut troubles = Vec::new();
        for mut member in std::mem::take(&mut self.members) {
            match member.tell(&view, certificates).await {
                Ok(()) => self.members.push(member),
                // That this daemon can open no file says nothing of the router.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                    troubles.push(format!("the router cannot be told: {error}"));
                    self.members.push(member.untold());
                }
                Err(error) => member.bury(&error),
            }
        }
        troubles.extend(self.open(certificates.is_some()));
        if let Err(error) = self.staff(&view, certificates).await {
            troubles.push(format!("the router for ports 80 and 443 does not start: {error}"));
        }
        troubles
    }

    /// A client that is refused tries the next address of a name, and one whose handshake fails does not: so port 443 waits for its keys.
    fn open(&mut self, has_keys: bool) -> Vec<String> {
        self.ports.retain(|_, _| !self.wanted.is_empty());
        let mut troubles = Vec::new();
        for scheme in self.wanted.iter().filter(|scheme| has_keys || **scheme == Scheme::Http) {
            if !self.ports.contains_key(scheme) {
                match listen(scheme.port()) {
                    Ok(socket) => drop(self.ports.insert(*scheme, socket)),
                    Err(error) => troubles.push(format!("port {} cannot be opened for routes: {error}", scheme.port())),
                }
            }
        }
        troubles
    }

    /// The next one accepts before the last one stops. One that has keys is not replaced by one that would have none.
    async fn staff(&mut self, view: &Arc<ViewItems>, certificates: Option<&Arc<Items<Bundle>>>) -> io::Result<()> {
        let stays = self.members.last().is_some_and(|last| last.accepts() && (last.is_fresh() || certificates.is_none()));
        self.ports.retain(|scheme, _| stays || certificates.is_some() || *scheme == Scheme::Http);
        if !stays && !self.ports.is_empty() {
            let mut next = Member::start(&self.folder)?;
            next.tell(view, certificates).await.inspect_err(|error| next.bury(error))?;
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

    pub(super) fn answering(&self) -> BTreeSet<Ipv4Addr> {
        self.members.iter().flat_map(|member| &member.answering).copied().collect()
    }

    pub(super) fn sockets(&self) -> Vec<PathBuf> {
        self.members.iter().map(|member| member.socket.clone()).collect()
    }
}

/// At all addresses, of both kinds where the host has them. Connections inherit the options.
fn listen(port: u16) -> io::Result<OwnedFd> {
    let (socket, any) = match TcpSocket::new_v6() {
        Ok(socket) => sockopt::set_ipv6_v6only(&socket, false).map(|()| (socket, IpAddr::from(Ipv6Addr::UNSPECIFIED)))?,
        Err(_) => (TcpSocket::new_v4()?, Ipv4Addr::UNSPECIFIED.into()),
    };
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?;
    socket.set_keepalive(true)?;
    sockopt::set_tcp_keepidle(&socket, SILENCE)?;
    socket.bind((any, port).into())?;
    Ok(socket.listen(BACKLOG)?.into_std()?.into())
}
