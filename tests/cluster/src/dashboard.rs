//! Reads the state that the dashboard's pages show, over the WebSocket that they use.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::process::Child;

use serde_json::Value;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};

use crate::Lab;

const ADDRESS: &str = "127.0.0.1:9400";

/// A dashboard on a host, with a session. It ends with the lab.
pub struct Dashboard {
    host: String,
    session: String,
    server: Process,
}

/// A process that is killed when it is dropped. Reads and writes go to its standard streams.
struct Process(Child);

impl Dashboard {
    /// Starts `cluster dashboard` on a host, and logs in.
    #[must_use]
    pub fn start(lab: &Lab, host: &str) -> Self {
        let (mut server, mut link) = (Process(lab.spawn(host, &["dashboard", "--no-open", "--port", "9400"])), String::new());
        BufReader::new(&mut server).read_line(&mut link).expect("the dashboard prints a link");
        let (_, code) = link.trim().split_once("#login=").expect("the link has a code");
        let headers = format!("-H 'Origin: http://{ADDRESS}' -H 'Content-Type: application/json'");
        let login = lab.shell(host, &format!(r#"curl -s {headers} -d '{{"method":"link","code":"{code}"}}' {ADDRESS}/api/login"#));
        let session = login.json()[0]["Session"].as_str().expect("the login succeeds").to_owned();
        Self { host: host.to_owned(), session, server }
    }

    /// Returns the current state, with the keys `Problems` and `Services`.
    #[must_use]
    pub fn state(&self, lab: &Lab) -> Value {
        let stream = Process(lab.spawn_program(&self.host, "socat", &["-", &format!("TCP:{ADDRESS}")]));
        let request = ClientRequestBuilder::new(format!("ws://{ADDRESS}/api/socket").parse().expect("a valid URL"))
            .with_header("Origin", format!("http://{ADDRESS}"))
            .with_sub_protocol("cluster")
            .with_sub_protocol(&self.session);
        let Ok((mut socket, _)) = tungstenite::client(request, stream) else { panic!("process {} refuses the socket", self.server.0.id()) };
        socket.send(Message::text(r#"{"state":{}}"#)).expect("the request is sent");
        serde_json::from_slice(&socket.read().expect("the state arrives").into_data()).expect("the state is JSON")
    }
}

impl Read for Process {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.stdout.as_mut().ok_or(io::ErrorKind::NotConnected)?.read(buffer)
    }
}

impl Write for Process {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.stdin.as_mut().ok_or(io::ErrorKind::NotConnected)?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
