//! The logins of a published dashboard. A session is an access token, so every replica accepts it, and
//! revocation and the audit log work as for the command line.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use cluster_api::pb;
use cluster_client::{Authentication, Client, Exit, Failure, Host, Target, TokenView, call_with_timeout, request_id};
use cluster_types::privileges::ISSUING_TOKEN_PREFIX;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::error::denied;
use super::login::{is_same_secret, random_secret};
use super::sessions::OpenSessions;
use super::{OidcSettings, User};
use crate::render::age;

const SESSION_LIFETIME_MS: u64 = 12 * 3_600_000;
/// How long a connection is reused for new requests. The managers check the token on each call anyway.
const CONNECTION_REUSE: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits the work that anonymous visitors can cause at the manager, and separately at the provider.
const MAX_CONCURRENT_LOGINS: usize = 8;

/// The settings of a published dashboard, which are stored as a secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct TeamSettings {
    pub(crate) origin: String,
    /// The addresses of the managers. A firewall may block some, such as that of the container's host.
    pub(crate) managers: Vec<String>,
    pub(crate) oidc: Option<OidcSettings>,
}

impl TeamSettings {
    /// Checks that a manager accepts a connection.
    pub(crate) async fn check_managers(&self) -> Result<(), Failure> {
        let connect = |address: String| async move { timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await.ok()?.ok().map(drop) };
        let attempts = FuturesUnordered::from_iter(self.managers.iter().cloned().map(connect));
        attempts.filter_map(std::future::ready).next().await.ok_or_else(|| {
            let fix = "if the managers have a firewall, let containers reach that port: ufw allow in on clu+ to any port 4740 proto tcp";
            Failure::usage(format!("the dashboard cannot reach any of {}", self.managers.join(", "))).exit(Exit::Unavailable).fix(fix)
        })
    }
}

pub(crate) struct TeamLogin {
    pub(super) settings: TeamSettings,
    pub(super) open: OpenSessions,
    users: Mutex<HashMap<String, (User, Instant)>>,
    token_checks: Semaphore,
    sign_ons: Semaphore,
}

impl TeamLogin {
    pub(crate) fn new(settings: TeamSettings) -> Self {
        let [token_checks, sign_ons] = [MAX_CONCURRENT_LOGINS; 2].map(Semaphore::new);
        Self { settings, open: OpenSessions::default(), users: Mutex::default(), token_checks, sign_ons }
    }

    /// Returns the user of a session, once the manager has accepted its token.
    pub(super) async fn user(&self, session: &str) -> Result<User, Failure> {
        let text = session.split('~').next().unwrap_or_default();
        self.users.lock().retain(|_, (_, connected)| connected.elapsed() < CONNECTION_REUSE);
        if let Some((user, _)) = self.users.lock().get(text) {
            return Ok(user.clone());
        }
        let token =
            text.parse().map_err(|_| denied("this is not an access token").fix("create one: cluster token create --role read NAME"))?;
        let _permit = self.token_checks.acquire().await;
        self.settings.check_managers().await?;
        // A manager that hangs still accepts connections, so the client gets the addresses of all.
        let target =
            Target { host: Host::Manager(self.settings.managers.join(",")), proof: Some(Authentication::Token(token)), name: None };
        let user = User::connect(&target).await?;
        call_with_timeout(user.client.control().get_cluster(pb::GetClusterRequest {})).await?;
        self.users.lock().insert(text.to_owned(), (user.clone(), Instant::now()));
        Ok(user)
    }

    /// Returns a session for a token. A random part follows it, so that a logout leaves the token's other users alone.
    pub(super) async fn log_in(&self, token: &str) -> Result<String, Failure> {
        self.user(token).await?.check_access().await?;
        Ok(format!("{token}~{}", random_secret()))
    }

    pub(super) async fn start_sign_on(&self) -> Result<Value, Failure> {
        let _permit = self.sign_ons.acquire().await;
        self.oidc()?.discover().await?.start(&self.redirect_uri())
    }

    /// Returns a session with a new token. The token's ID and a signature follow it, so that only the
    /// session's holder can have the token revoked.
    pub(super) async fn finish_sign_on(&self, code: &str, verifier: &str) -> Result<String, Failure> {
        let (oidc, _permit) = (self.oidc()?, self.sign_ons.acquire().await);
        let (person, role) = oidc.discover().await?.finish(&self.redirect_uri(), code, verifier).await?;
        let client = self.user(&oidc.issuing_token).await?.client;
        remove_expired_sessions(&client).await;
        let (name, access) = (token_name(&person), pb::Access::from(role).into());
        let request = pb::CreateTokenRequest { name, access, life_ms: Some(SESSION_LIFETIME_MS), request_id: request_id(), limits: None };
        let created = call_with_timeout(client.control().create_token(request)).await?;
        let id = created.token.unwrap_or_default().id;
        Ok(format!("{}~{id}~{}", created.text, sign(oidc, &id)))
    }

    /// Revokes the token of a single sign-on session. A token that the user typed stays valid.
    pub(super) async fn sign_off(&self, session: &str) -> Result<(), Failure> {
        match (&self.settings.oidc, Vec::from_iter(session.split('~')).as_slice()) {
            (Some(oidc), [_, id, signature]) if is_same_secret(signature, &sign(oidc, id)) => {
                revoke(&self.user(&oidc.issuing_token).await?.client, (*id).to_owned()).await
            }
            _ => Ok(()),
        }
    }

    fn oidc(&self) -> Result<&OidcSettings, Failure> {
        self.settings.oidc.as_ref().ok_or_else(|| denied("this dashboard has no single sign-on"))
    }

    fn redirect_uri(&self) -> String {
        format!("{}/", self.settings.origin)
    }
}

fn sign(oidc: &OidcSettings, id: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, oidc.issuing_token.as_bytes()), id.as_bytes()))
}

/// Returns a name that shows the person in events and in the history of services.
fn token_name(person: &str) -> String {
    let plain =
        person.chars().take(48).map(|character| if character.is_ascii_alphanumeric() { character.to_ascii_lowercase() } else { '-' });
    format!("sso-{}-{:06x}", String::from_iter(plain), rand::random::<u32>() >> 8)
}

/// A failure does not matter, because the next login tries again.
async fn remove_expired_sessions(client: &Client) {
    for token in client.all::<TokenView>().await.unwrap_or_default() {
        if token.named.author.by.contains(ISSUING_TOKEN_PREFIX) && token.permit.expires.is_some_and(|at| at < age::now()) {
            let _ = revoke(client, token.named.id.to_string()).await;
        }
    }
}

async fn revoke(client: &Client, reference: String) -> Result<(), Failure> {
    call_with_timeout(client.control().remove_token(pb::RemoveNamedRequest { reference, request_id: request_id() })).await.map(drop)
}
