//! The web server of the dashboard. The pages are in `cli/dashboard`.
//!
//! The server has no permissions and no state of its own: it calls the cluster through the client
//! library as the user who logged in, and returns the JSON that the commands print. Reads are GET
//! requests. Streams and actions use WebSockets, whose first message holds their parameters.

mod actions;
mod assets;
mod error;
mod guard;
mod live;
mod login;
mod oidc;
mod pasted;
mod plan;
mod reads;
mod requests;
mod revisions;
mod sessions;
mod socket;
mod stacks;
mod team;
mod terminal;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use axum::serve::ListenerExt as _;
use cluster_client::Failure;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

pub(crate) use self::login::{LocalLogin, Login, User};
pub(crate) use self::oidc::{Grant, OidcSettings};
pub(crate) use self::pasted::PastedProject;
pub(crate) use self::team::{TeamLogin, TeamSettings};

/// The limit for the body of a request. Only logins have one.
const MAX_BODY_BYTES: usize = 16 << 10;

/// Serves the dashboard until the process is asked to stop.
pub(crate) async fn serve(listener: TcpListener, login: Login) -> Result<(), Failure> {
    let router = Router::new()
        .route("/api/login", get(login::methods).post(login::log_in))
        .route("/api/logout", post(login::log_out))
        .route("/api/list/{resource}", get(reads::list))
        .route("/api/history/{kind}", get(reads::history))
        .route("/api/events", get(reads::events))
        .route("/api/why/{service}", get(reads::why))
        .route("/api/revisions/{service}", get(revisions::list))
        .route("/api/changes/{stack}", get(stacks::compare))
        .route("/api/requests/{service}", get(requests::search))
        .route("/api/socket", get(socket::open))
        .fallback(get(assets::get))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(axum::middleware::from_fn_with_state(login.clone(), guard::check))
        .with_state(login);
    let (listener, mut terminate) = (listener.tap_io(|stream| drop(stream.set_nodelay(true))), signal(SignalKind::terminate())?);
    tokio::select! {
        served = axum::serve(listener, router).into_future() => Ok(served?),
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
