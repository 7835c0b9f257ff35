//! The WebSocket endpoint. The page sends one request, and the server sends messages that end with
//! either `Done` or `Failure`. Closing the socket or logging out cancels the request.

use std::time::Duration;

use axum::extract::WebSocketUpgrade;
use axum::extract::ws::{Message, WebSocket};
use axum::response::Response;
use cluster_client::Failure;
use futures::stream::SplitStream;
use futures::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::actions::Action;
use super::error::{denied, failure_json};
use super::live::{self, LogSelection};
use super::sessions::Logout;
use super::{User, terminal};

/// The limit for a message from the page, which may hold a Compose file.
const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The interval of pings, which keep proxies from closing a quiet socket.
const PING_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request {
    State {},
    Logs(LogSelection),
    Terminal(terminal::Request),
    Action(Action),
}

/// The messages from the page.
pub(super) type Input = SplitStream<WebSocket>;

/// Sends messages to the page, and waits while it is slow.
pub(super) struct Output(mpsc::Sender<Message>);

impl Output {
    pub(super) async fn send(&self, message: Message) {
        // If the socket is closed, the request is about to be canceled.
        let _ = self.0.send(message).await;
    }

    pub(super) async fn json(&self, value: Value) {
        self.send(Message::text(value.to_string())).await;
    }
}

/// `logout` comes before `user`, so that no logout is missed after the session has been checked.
pub(super) async fn open(logout: Logout, user: User, upgrade: WebSocketUpgrade) -> Response {
    upgrade.protocols(["cluster"]).max_message_size(MAX_MESSAGE_BYTES).on_upgrade(|socket| serve(user, logout, socket))
}

async fn serve(user: User, logout: Logout, socket: WebSocket) {
    let ((mut sink, mut input), (sender, mut messages)) = (socket.split(), mpsc::channel(4));
    let work = async move {
        let output = Output(sender);
        let result = tokio::select! {
            biased;
            () = logout.wait() => Err(denied("you have logged out")),
            result = handle(&user, &mut input, &output) => result,
        };
        output.json(result.map_or_else(|failure| failure_json(&failure), |()| json!({ "Done": true }))).await;
        drop(output);
        std::future::pending::<()>().await;
    };
    let write = async {
        while let Some(message) = timeout(PING_INTERVAL, messages.recv()).await.unwrap_or(Some(Message::Ping([][..].into()))) {
            sink.send(message).await?;
        }
        sink.close().await
    };
    tokio::select! {
        () = work => {}
        _ = write => {}
    }
}

async fn handle(user: &User, input: &mut Input, output: &Output) -> Result<(), Failure> {
    let Some(Ok(first)) = input.next().await else { return Err(Failure::usage("the request is missing or larger than 2 MiB")) };
    match serde_json::from_slice(&first.into_data()).map_err(|error| Failure::usage(format!("the request is not valid: {error}")))? {
        Request::State {} => until_closed(input, live::send_states(user, output)).await,
        Request::Logs(selection) => until_closed(input, live::send_logs(&user.client, selection, output)).await,
        Request::Action(action) => until_closed(input, Box::pin(action.run(&user.client, output))).await,
        Request::Terminal(request) => terminal::run(&user.client, request, input, output).await,
    }
}

async fn until_closed(input: &mut Input, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::select! {
        result = work => result,
        () = async { while let Some(Ok(_)) = input.next().await {} } => Err(Failure::usage("the request was canceled")),
    }
}
