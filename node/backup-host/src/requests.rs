//! Serves the requests of one backup process to its daemon.

use std::io;

use cluster_runtime::exec::last_output;
use cluster_runtime::{Exec, Execution, OutputMask, Runtime as _};
use futures::StreamExt as _;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

use super::BackupHost;
use crate::protocol::{Message, Setup, Streams, encode};

const CHUNK_BYTES: usize = 256 << 10;
/// How much of the end of a command's error output is shown if the command fails.
const ERROR_TAIL_BYTES: usize = 500;

type Stream = BufReader<UnixStream>;

/// Serves requests until the connection ends.
pub(super) async fn serve(host: &BackupHost, setup: &Setup, stream: UnixStream) -> io::Result<()> {
    let (mut stream, mut held) = (BufReader::new(stream), None);
    stream.write_all(&encode(setup)?).await?;
    loop {
        let response = match receive(&mut stream).await? {
            Message::FindWriters { volumes, hold } => match host.runtime.volume_writers(volumes, hold).await {
                Ok(writers) => Message::Writers(held.insert(writers).freezers.clone()),
                Err(error) => Message::End(Err(error.to_string())),
            },
            Message::Release => {
                let is_complete = held.take().is_some_and(|writers| writers.are_all(&host.runtime));
                Message::End(is_complete.then_some(()).ok_or_else(|| "another container started to write during the pause".to_owned()))
            }
            Message::Exec { task, command, streams } => Message::End(exec(host, &mut stream, &task, command, streams).await),
            Message::ReadBlob { digest, size } => Message::End(send_blob(host, &mut stream, &digest, size).await),
            Message::AdoptBlob { digest, path } => Message::End(host.blobs.adopt(&digest, &path).await),
            Message::Writers(_) | Message::Data(_) | Message::OutputEnd | Message::ErrorOutput(_) | Message::End(_) => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        };
        send(&mut stream, &response).await?;
    }
}

async fn receive(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Message> {
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &Message) -> io::Result<()> {
    stream.write_all(&encode(message)?).await
}

async fn send_data(stream: &mut (impl AsyncWrite + Unpin), data: &[u8]) -> io::Result<()> {
    send(stream, &Message::Data(data.len())).await?;
    stream.write_all(data).await
}

async fn send_blob(host: &BackupHost, stream: &mut Stream, digest: &str, size: u64) -> Result<(), String> {
    let mut chunks = host.blobs.read(digest, size).await?;
    while let Some(chunk) = chunks.next().await {
        send_data(stream, &chunk?).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Runs a command, which must exit with code 0.
async fn exec(host: &BackupHost, stream: &mut Stream, task: &str, command: Vec<String>, streams: Streams) -> Result<(), String> {
    let started = match task.parse() {
        Ok(task) => {
            let execution = host.runtime.exec(task, Exec { command, ..Exec::default() }).await;
            execution.map(|execution| (execution, host.runtime.output_mask(task))).map_err(|error| error.to_string())
        }
        Err(_) => Err("the task ID is not valid".to_owned()),
    };
    let (Execution { input, output, errors, ended, .. }, mask) = match started {
        Ok(started) => started,
        Err(reason) => {
            let skipped = connect(stream, streams, tokio::io::sink(), tokio::io::empty()).await;
            return skipped.map_err(|error| error.to_string()).and(Err(reason));
        }
    };
    let transfer = connect(stream, streams, input, output);
    let (transferred, errors, code) = tokio::join!(transfer, tail(errors, &mask), ended);
    match code.map_err(|error| error.to_string())? {
        0 => transferred.map_err(|error| error.to_string()),
        code => {
            send(stream, &Message::ErrorOutput(errors)).await.map_err(|error| error.to_string())?;
            Err(format!("the command exited with code {code}"))
        }
    }
}

/// Passes data between the process and a command, until both have finished.
async fn connect(
    stream: &mut Stream,
    streams: Streams,
    input: impl AsyncWrite + Unpin,
    mut output: impl AsyncRead + Unpin,
) -> io::Result<()> {
    match streams {
        Streams::Input => tokio::join!(feed(stream, input), async { tokio::io::copy(&mut output, &mut tokio::io::sink()).await }).0,
        Streams::Output => {
            drop(input);
            forward(output, stream).await
        }
        Streams::Both => {
            // The process sends nothing after its input until it has the response, so no data stays in this buffer.
            let (reader, mut writer) = tokio::io::split(stream);
            let mut reader = BufReader::new(reader);
            let respond = async {
                forward(output, &mut writer).await?;
                send(&mut writer, &Message::OutputEnd).await
            };
            let (fed, forwarded) = tokio::join!(feed(&mut reader, input), respond);
            fed.and(forwarded)
        }
    }
}

/// Writes the process's data to a command. It reads all of the data even if the command does not.
async fn feed(stream: &mut (impl AsyncBufRead + Unpin), mut input: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut outcome = Ok(());
    while let Message::Data(length) = receive(stream).await? {
        let mut data = vec![0; length];
        stream.read_exact(&mut data).await?;
        if outcome.is_ok() {
            outcome = input
                .write_all(&data)
                .await
                .and(input.flush().await)
                .map_err(|_| io::Error::other("the command did not read the whole dump"));
        }
    }
    outcome
}

async fn forward(mut output: impl AsyncRead + Unpin, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match output.read(&mut chunk).await? {
            0 => return Ok(()),
            length => send_data(stream, &chunk[..length]).await?,
        }
    }
}

/// Reads a stream to its end and returns its last part, on one line and without secrets.
async fn tail(stream: impl AsyncRead + Unpin, mask: &OutputMask) -> String {
    let text = last_output(stream, ERROR_TAIL_BYTES, mask).await;
    text.split(char::is_control).filter(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}
