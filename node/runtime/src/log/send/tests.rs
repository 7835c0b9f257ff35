//! Tests log forwarding to receivers that start late, disconnect and return.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_types::LogDriver;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::net::{TcpListener, UdpSocket, UnixListener};
use tokio::time::timeout;

use super::*;
use crate::log::LogLimits;
use crate::log::writer::LogWriter;

fn sending(dir: &Path, address: &str) -> LogForwarder {
    let options = BTreeMap::from([("syslog-address".to_owned(), address.to_owned())]);
    let [name, id, image, image_id, host] = ["web.1", "1", "web", "2", "h"].map(str::to_owned);
    LogForwarder {
        dir: dir.to_owned(),
        end_mark: dir.join("exit.json"),
        logging: Logging { driver: LogDriver::Syslog, options },
        source: ContainerMetadata { name, id, image, image_id, host, attributes: Vec::new() },
    }
}

/// Accepts a connection and returns its next `count` lines without their syslog headers.
async fn accept_lines(server: &TcpListener, count: usize) -> Vec<String> {
    let (connection, _) = timeout(Duration::from_secs(30), server.accept()).await.unwrap().unwrap();
    read_lines(connection, count).await
}

async fn read_lines(connection: impl AsyncRead + Unpin, count: usize) -> Vec<String> {
    let mut lines = BufReader::new(connection).lines();
    let mut heard = Vec::new();
    while heard.len() < count {
        let line = timeout(Duration::from_secs(30), lines.next_line()).await.unwrap().unwrap().expect("the connection ended");
        heard.push(line.rsplit_once(": ").unwrap().1.to_owned());
    }
    heard
}

#[tokio::test]
async fn a_receiver_that_was_down_gets_the_lines_it_missed() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = LogWriter::open(dir.path(), LogLimits::default()).unwrap();
    let place = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    log.push(false, b"one\ntwo\n", 5);
    let address = format!("tcp://{place}");
    let first = tokio::spawn(sending(dir.path(), &address).run());
    sleep(Duration::from_millis(100)).await;
    log.push(true, b"three\n", 6);
    let server = TcpListener::bind(&place).await.unwrap();
    assert_eq!(accept_lines(&server, 3).await, ["one", "two", "three"]);
    // A restarted agent resumes after the cursor, even if several lines have the same timestamp.
    first.abort();
    record::save(&dir.path().join("sent.json"), &LogCursor { at_ns: 5, lines: 1 }, false).unwrap();
    std::fs::write(dir.path().join("exit.json"), "{}").unwrap();
    let (heard, ()) = tokio::join!(accept_lines(&server, 2), sending(dir.path(), &address).run());
    assert_eq!(heard, ["two", "three"]);
    assert_eq!(record::load(&dir.path().join("sent.json")).unwrap(), Some(LogCursor { at_ns: 6, lines: 1 }));
}

#[tokio::test]
async fn lines_lost_with_a_receiver_are_resent() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = LogWriter::open(dir.path(), LogLimits::default()).unwrap();
    log.push(false, b"one\n", 5);
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sending = tokio::spawn(sending(dir.path(), &format!("tcp://{}", server.local_addr().unwrap())).run());
    // This closes the connection, but the kernel still accepts the next write.
    assert_eq!(accept_lines(&server, 1).await, ["one"]);
    log.push(false, b"two\n", 6);
    sleep(Duration::from_millis(100)).await;
    log.push(false, b"three\n", 7);
    assert_eq!(accept_lines(&server, 3).await, ["one", "two", "three"]);
    sending.abort();
}

#[tokio::test]
async fn a_datagram_sent_to_a_closed_port_is_resent() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = LogWriter::open(dir.path(), LogLimits::default()).unwrap();
    log.push(false, b"one\ntwo\n", 5);
    let place = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let sending = tokio::spawn(sending(dir.path(), &format!("udp://{place}")).run());
    sleep(Duration::from_millis(200)).await;
    let server = UdpSocket::bind(place).await.unwrap();
    for text in ["one", "two"] {
        let mut heard = [0; 100];
        let count = timeout(Duration::from_secs(30), server.recv(&mut heard)).await.unwrap().unwrap();
        assert!(heard[..count].ends_with(text.as_bytes()), "{text}");
    }
    sending.abort();
}

#[tokio::test]
async fn logs_are_sent_to_a_unix_stream_socket() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = LogWriter::open(dir.path(), LogLimits::default()).unwrap();
    log.push(false, b"one\ntwo\n", 5);
    let path = dir.path().join("socket");
    let server = UnixListener::bind(&path).unwrap();
    let sending = tokio::spawn(sending(dir.path(), &format!("unix://{}", path.display())).run());
    let (connection, _) = timeout(Duration::from_secs(30), server.accept()).await.unwrap().unwrap();
    assert_eq!(read_lines(connection, 2).await, ["one", "two"]);
    sending.abort();
}
