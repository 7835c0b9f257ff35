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
use cluster_client::{Authentication, Client, Exit, Failure, Host, Target};
use cluster_types::AccessLevel;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;

use super::TeamLogin;
use super::error::{HttpError, JsonResult, denied};

const CODE_LIFETIME: Duration = Duration::from_secs(600);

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
}

/// Logs in the user of this machine with one-time codes.
pub(crate) struct LocalLogin {
    user: User,
    /// The unused code, and the time at which it was created.
    code: Mutex<Option<(String, Instant)>>,
    sessions: Mutex<Vec<String>>,
}

impl LocalLogin {
    pub(crate) fn new(user: User) -> Self {
        Self { user, code: Mutex::default(), sessions: Mutex::default() }
    }

    /// Returns a new code, which replaces an unused one.
    pub(crate) fn new_code(&self) -> String {
        self.code.lock().insert((random_secret(), Instant::now())).0.clone()
    }

    fn redeem(&self, code: &str) -> Result<String, Failure> {
        let valid = self.code.lock().take_if(|(expected, created)| is_same_secret(expected, code) && created.elapsed() < CODE_LIFETIME);
        valid.ok_or_else(|| denied("this link was already used, or has expired"))?;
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

/// Tells the page how to log in, and whether it has to.
pub(super) async fn methods(State(login): State<Login>, user: Result<User, HttpError>) -> JsonResult {
    let methods = match &login {
        Login::Local(_) => &["link"][..],
        Login::Team(team) if team.settings.oidc.is_some() => &["token", "sso"],
        Login::Team(_) => &["token"],
    };
    Ok(Json(json!({ "Methods": methods, "IsRequired": matches!(user, Err(HttpError(StatusCode::UNAUTHORIZED, _))) })))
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
        (Login::Local(local), Attempt::Link { code }) => local.redeem(&code)?,
        (Login::Team(team), Attempt::Token { token }) => team.user(&token).await.map(|_| token)?,
        (Login::Team(team), Attempt::SsoStart) => return Ok(Json(team.start_sign_on().await?)),
        (Login::Team(team), Attempt::SsoFinish { code, verifier }) => team.finish_sign_on(&code, &verifier).await?,
        _ => return Err(denied("this dashboard does not have that login method").into()),
    };
    Ok(Json(json!({ "Session": session })))
}

pub(super) async fn log_out(State(login): State<Login>, headers: HeaderMap) -> JsonResult {
    match login {
        Login::Local(local) => local.sessions.lock().retain(|known| !is_same_secret(known, session(&headers))),
        Login::Team(team) => team.sign_off(session(&headers)).await?,
    }
    Ok(Json(json!({})))
}
