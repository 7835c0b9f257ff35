//! The upstream connections that belong to one client connection.
//!
//! With NTLM and Negotiate, a server authenticates the connection instead of the request (RFC 4559).
//! A connection that has carried such credentials must therefore never serve another client, and
//! the client's later requests must find it again.

use std::net::IpAddr;
use std::sync::Arc;

use cluster_types::ServiceId;
use http::{HeaderMap, header};
use parking_lot::Mutex;

use super::{ConnectionPool, Transport};
use crate::replica::Replica;

/// The authentication schemes that give a connection an identity.
const CONNECTION_SCHEMES: [&str; 3] = ["ntlm", "negotiate", "kerberos"];
/// The number of logins that one client connection keeps. A client whose login is dropped is
/// challenged again.
const MAX_LOGINS: usize = 16;

/// Who has logged in, and where. A load balancer may send several clients over one connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct LoginKey {
    pub(crate) client: IpAddr,
    pub(crate) service: ServiceId,
    pub(crate) port: u16,
    pub(crate) protocol: Transport,
}

/// A replica, and the connections on which a client has logged in to it.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) replica: Arc<Replica>,
    pub(crate) pool: Arc<ConnectionPool>,
}

/// The logins of one client connection, oldest first. Their connections close when it does.
#[derive(Default)]
pub(crate) struct Logins(Mutex<Vec<(LoginKey, Login)>>);

impl Logins {
    pub(crate) fn find(&self, key: LoginKey) -> Option<Login> {
        self.0.lock().iter().find(|(known, _)| *known == key).map(|(_, login)| login.clone())
    }

    /// Returns the client's own pool for a replica, if it has one or this request needs one.
    pub(crate) fn pool(&self, key: LoginKey, replica: &Arc<Replica>, headers: &HeaderMap) -> Option<Arc<ConnectionPool>> {
        let known = self.find(key).filter(|login| Arc::ptr_eq(&login.replica, replica));
        if known.is_some() || !authenticates_connection(headers) {
            return known.map(|login| login.pool);
        }
        let (pool, mut logins) = (replica.new_pool(key.port, key.protocol), self.0.lock());
        logins.retain(|(known, _)| *known != key);
        if logins.len() == MAX_LOGINS {
            logins.remove(0);
        }
        logins.push((key, Login { replica: Arc::clone(replica), pool: Arc::clone(&pool) }));
        Some(pool)
    }
}

fn authenticates_connection(headers: &HeaderMap) -> bool {
    headers.get_all(header::AUTHORIZATION).iter().any(|value| {
        let starts_with = |scheme: &&str| value.as_bytes().get(..scheme.len()).is_some_and(|it| it.eq_ignore_ascii_case(scheme.as_bytes()));
        CONNECTION_SCHEMES.iter().any(starts_with)
    })
}
