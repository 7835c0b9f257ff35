//! Connects a page's terminal to a shell in a container. Binary messages carry the data, and a text
//! message from the page sets the size.

use axum::extract::ws::Message;
use cluster_api::pb::{self, relay_request::What, to_node::Item};
use cluster_client::{Client, Failure, MAX_CHUNK_BYTES, RelayMessage, RelaySender, RelayStream};
use futures::StreamExt as _;
use serde::Deserialize;

use super::socket::{Input, Output};

const SHELL: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"];

#[derive(Deserialize)]
pub(super) struct Request {
    task: String,
    size: Size,
}

#[derive(Deserialize)]
struct Size {
    rows: u16,
    cols: u16,
}

impl From<Size> for pb::TerminalSize {
    fn from(size: Size) -> Self {
        Self { rows: size.rows.into(), columns: size.cols.into() }
    }
}

pub(super) async fn run(client: &Client, request: Request, input: &mut Input, output: &Output) -> Result<(), Failure> {
    let (command, env) = (SHELL.map(str::to_owned).into(), vec!["TERM=xterm-256color".to_owned()]);
    let exec = pb::Exec { command, env, terminal: Some(request.size.into()), ..pb::Exec::default() };
    let mut stream = RelayStream::open(client, &request.task, What::Exec(exec)).await?;
    tokio::select! {
        () = forward_input(input, stream.sender()) => Ok(()),
        result = forward_output(&mut stream, output) => result,
    }
}

async fn forward_input(input: &mut Input, sender: RelaySender) {
    while let Some(Ok(message)) = input.next().await {
        if let Message::Binary(mut bytes) = message {
            while !bytes.is_empty() && sender.send_input(bytes.split_to(bytes.len().min(MAX_CHUNK_BYTES))).await {}
        } else if let Ok(size) = serde_json::from_slice::<Size>(&message.into_data()) {
            sender.send(Item::Size(size.into())).await;
        }
    }
}

async fn forward_output(stream: &mut RelayStream, output: &Output) -> Result<(), Failure> {
    loop {
        match stream.next().await? {
            RelayMessage::Stdout(bytes) | RelayMessage::Stderr(bytes) => output.send(Message::Binary(bytes)).await,
            RelayMessage::OutputClosed => {}
            RelayMessage::Exited(_) => return Ok(()),
        }
    }
}
