//! Logins and sessions.
//!
//! The page sends its session in a header. A cookie would not do, because a browser sends it to every
//! port of a host, and so to the servers of other users on the loopback interface.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, HeaderMap, SEC_WEBSOCKET_PROTOCOL};
use axum::http::request::Parts;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use cluster_api::pb;
use cluster_client::{Authentication, Client, Exit, Failure, Host, Target};
use cluster_types::AccessLevel;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::TeamLogin;
use super::error::{HttpError, JsonResult, denied, failure_json};
use super::sessions::{Logout, OpenSessions};

const CODE_LIFETIME: Duration = Duration::from_secs(600);
const ACCESS_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// A connection to the cluster with one user's permissions.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) client: Client,
    /// The role, which selects the actions to show. The managers enforce it.
    pub(super) role: AccessLevel,
}

impl User {
    pub(crate) async fn connect(target: &Target) -> Result<Self, Failure> {
        let role = match (&target.host, &target.proof) {
            (Host::Manager(_), Some(Authentication::Token(token))) => token.access,
            _ => AccessLevel::Operator,
        };
        // The page shows warnings itself.
        Ok(Self { client: Client::open(target, |_| ()).await?, role })
    }

    /// Fails if the managers refuse the user, whose token may have been removed since the connection was made.
    /// An outage is no refusal, because the pages must be able to show it.
    pub(super) async fn check_access(&self) -> Result<(), Failure> {
        let client = self.reader();
        match timeout(ACCESS_CHECK_TIMEOUT, client.read(client.control().get_cluster(pb::GetClusterRequest {}))).await {
            Ok(Err(failure)) if failure.exit == Exit::Denied => Err(failure),
            _ => Ok(()),
        }
    }

    /// Returns a client that also reads while the cluster has no leader.
    pub(crate) fn reader(&self) -> Client {
        self.client.for_supplementary_reads()
    }
}

/// How users log in.
#[derive(Clone)]
pub(crate) enum Login {
    Local(Arc<LocalLogin>),
    Team(Arc<TeamLogin>),
}

impl Login {
    /// Returns the origin of a published dashboard.
    pub(super) fn origin(&self) -> Option<&str> {
        if let Self::Team(team) = self { Some(&team.settings.origin) } else { None }
    }

    fn open_sessions(&self) -> &OpenSessions {
        match self {
            Self::Local(local) => &local.open,
            Self::Team(team) => &team.open,
        }
    }
}

/// Logs in the user of this machine with one-time codes.
pub(crate) struct LocalLogin {
    user: User,
    /// The unused code, and the time at which it was created.
    code: Mutex<Option<(String, Instant)>>,
    sessions: Mutex<Vec<String>>,
    open: OpenSessions,
}

impl LocalLogin {
    pub(crate) fn new(user: User) -> Self {
        Self { user, code: Mutex::default(), sessions: Mutex::default(), open: OpenSessions::default() }
    }

    /// Returns a new code, which replaces an unused one.
    pub(crate) fn new_code(&self) -> String {
        self.code.lock().insert((random_secret(), Instant::now())).0.clone()
    }

    async fn redeem(&self, code: &str) -> Result<String, Failure> {
        let valid = self.code.lock().take_if(|(expected, created)| is_same_secret(expected, code) && created.elapsed() < CODE_LIFETIME);
        valid.ok_or_else(|| denied("this link was already used, or has expired"))?;
        self.user.check_access().await?;
        Ok(self.sessions.lock().push_mut(random_secret()).clone())
    }
}

pub(super) fn random_secret() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

pub(super) fn is_same_secret(one: &str, other: &str) -> bool {
    verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
}

/// Returns the session of a request. A WebSocket can carry it only as its last subprotocol.
fn session(headers: &HeaderMap) -> &str {
    let value = headers.get(AUTHORIZATION).or(headers.get(SEC_WEBSOCKET_PROTOCOL)).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.rsplit([' ', ',']).next()).unwrap_or_default()
}

impl FromRequestParts<Login> for User {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, login: &Login) -> Result<Self, HttpError> {
        let session = session(&parts.headers);
        let user = match login {
            Login::Local(local) if local.sessions.lock().iter().any(|known| is_same_secret(known, session)) => Ok(local.user.clone()),
            Login::Local(_) => Err(denied("you are not logged in")),
            Login::Team(team) => team.user(session).await,
        };
        user.map_err(|failure| if failure.exit == Exit::Denied { HttpError(StatusCode::UNAUTHORIZED, failure) } else { failure.into() })
    }
}

impl FromRequestParts<Login> for Logout {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, login: &Login) -> Result<Self, Self::Rejection> {
        Ok(login.open_sessions().watch(session(&parts.headers)))
    }
}

/// Tells the page how to log in, and whether and why it has to.
pub(super) async fn methods(State(login): State<Login>, user: Result<User, HttpError>) -> JsonResult {
    let methods = match &login {
        Login::Local(_) => &["link"][..],
        Login::Team(team) if team.settings.oidc.is_some() => &["token", "sso"],
        Login::Team(_) => &["token"],
    };
    let refusal = match user {
        Ok(user) => user.check_access().await.err(),
        Err(HttpError(status, failure)) => (status == StatusCode::UNAUTHORIZED).then_some(failure),
    };
    let reason = refusal.map(|failure| failure_json(&failure)["Failure"].take());
    Ok(Json(json!({ "Methods": methods, "IsRequired": reason.is_some(), "Reason": reason })))
}

/// A step of a login.
#[derive(Deserialize)]
#[serde(tag = "method", rename_all = "kebab-case")]
pub(super) enum Attempt {
    Link { code: String },
    Token { token: String },
    SsoStart,
    SsoFinish { code: String, verifier: String },
}

pub(super) async fn log_in(State(login): State<Login>, Json(attempt): Json<Attempt>) -> JsonResult {
    let session = match (&login, attempt) {
        (Login::Local(local), Attempt::Link { code }) => local.redeem(&code).await?,
        (Login::Team(team), Attempt::Token { token }) => team.log_in(&token).await?,
        (Login::Team(team), Attempt::SsoStart) => return Ok(Json(team.start_sign_on().await?)),
        (Login::Team(team), Attempt::SsoFinish { code, verifier }) => team.finish_sign_on(&code, &verifier).await?,
        _ => return Err(denied("this dashboard does not have that login method").into()),
    };
    Ok(Json(json!({ "Session": session })))
}

pub(super) async fn log_out(State(login): State<Login>, headers: HeaderMap) -> JsonResult {
    let session = session(&headers);
    if let Login::Local(local) = &login {
        local.sessions.lock().retain(|known| !is_same_secret(known, session));
    }
    // The sockets end even if the managers cannot be reached to revoke the token.
    login.open_sessions().end(session);
    if let Login::Team(team) = &login {
        team.sign_off(session).await?;
    }
    Ok(Json(json!({})))
}
