//! Uses the dashboard's server as its pages do, through requests and WebSockets.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::process::Child;

use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message, WebSocket};

use crate::Lab;

/// The address, the host name and the origin of a server.
type Site = [&'static str; 3];
const LOCAL: Site = ["127.0.0.1:9400", "127.0.0.1:9400", "http://127.0.0.1:9400"];
const PUBLISHED: Site = ["127.0.0.1:8080", "ops.test", "https://ops.test"];
/// A socket is closed after this time, so that a test fails instead of waiting forever.
const SOCKET_SECONDS: &str = "60";

/// A dashboard on a host. It ends with the lab.
pub struct Dashboard {
    host: String,
    site: Site,
    /// The session with which requests are sent.
    pub session: String,
    server: Process,
}

/// An open request to a dashboard.
pub struct DashboardSocket(WebSocket<Process>);

/// A process that is killed when it is dropped. Reads and writes go to its standard streams.
struct Process(Child);

impl Dashboard {
    /// Starts `cluster dashboard` on a host, and logs in.
    #[must_use]
    pub fn start(lab: &Lab, host: &str) -> Self {
        let (mut server, mut link) = (Process(lab.spawn(host, &["dashboard", "--no-open", "--port", "9400"])), String::new());
        BufReader::new(&mut server).read_line(&mut link).expect("the dashboard prints a link");
        let (_, code) = link.trim().split_once("#login=").expect("the link has a code");
        let mut dashboard = Self { host: host.to_owned(), site: LOCAL, session: String::new(), server };
        dashboard.session = dashboard.log_in(lab, &json!({ "method": "link", "code": code })).expect("the login succeeds");
        dashboard
    }

    /// Starts the server of a published dashboard on a manager, without its container and route. Nobody is logged in.
    #[must_use]
    pub fn start_published(lab: &Lab, host: &str) -> Self {
        let path = lab.directory().join("dashboard.json");
        std::fs::write(&path, json!({ "origin": PUBLISHED[2], "managers": [lab.address(host)] }).to_string()).expect("the settings");
        let server = Process(lab.spawn(host, &["dashboard", "serve", &path.to_string_lossy()]));
        let dashboard = Self { host: host.to_owned(), site: PUBLISHED, session: String::new(), server };
        lab.until("the dashboard listens", || dashboard.request(lab, "login", None).get("Methods").map(drop));
        dashboard
    }

    /// Returns a new session, or the response that refuses it.
    pub fn log_in(&self, lab: &Lab, attempt: &Value) -> Result<String, Value> {
        let response = self.request(lab, "login", Some(attempt));
        response["Session"].as_str().map(str::to_owned).ok_or(response)
    }

    /// Sends a GET request for a path below `/api`, or a POST request if there is a body.
    #[must_use]
    pub fn request(&self, lab: &Lab, path: &str, body: Option<&Value>) -> Value {
        let ([address, name, origin], session) = (self.site, &self.session);
        let headers = format!("-H 'Host: {name}' -H 'Origin: {origin}' -H 'Authorization: Bearer {session}'");
        let body = body.map(|body| format!("-H 'Content-Type: application/json' -d '{body}'")).unwrap_or_default();
        serde_json::from_str(&lab.shell(&self.host, &format!("curl -s {headers} {body} '{address}/api/{path}'")).out).unwrap_or_default()
    }

    /// Opens a socket, and sends its request.
    #[must_use]
    pub fn open(&self, lab: &Lab, request: &Value) -> DashboardSocket {
        let [address, name, origin] = self.site;
        let stream = Process(lab.spawn_program(&self.host, "timeout", &[SOCKET_SECONDS, "socat", "-", &format!("TCP:{address}")]));
        let upgrade = ClientRequestBuilder::new(format!("ws://{name}/api/socket").parse().expect("a valid URL"))
            .with_header("Origin", origin)
            .with_sub_protocol("cluster")
            .with_sub_protocol(&self.session);
        let Ok((mut socket, _)) = tungstenite::client(upgrade, stream) else { panic!("process {} refuses the socket", self.server.0.id()) };
        socket.send(Message::text(request.to_string())).expect("the request is sent");
        DashboardSocket(socket)
    }

    /// Returns the current state, with the keys `Problems` and `Services`.
    #[must_use]
    pub fn state(&self, lab: &Lab) -> Value {
        serde_json::from_str(&self.open(lab, &json!({ "state": {} })).read_until("")).expect("the state is JSON")
    }
}

impl DashboardSocket {
    /// Types into a terminal.
    pub fn send_keys(&mut self, keys: &str) {
        self.0.send(Message::binary(keys.as_bytes().to_vec())).expect("the terminal is open");
    }

    /// Returns the next message that contains a text.
    #[track_caller]
    pub fn read_until(&mut self, part: &str) -> String {
        let mut skipped = Vec::new();
        while let Ok(message) = self.0.read() {
            let text = String::from_utf8_lossy(&message.into_data()).into_owned();
            if !text.is_empty() && text.contains(part) {
                return text;
            }
            skipped.push(text);
        }
        panic!("the socket was closed without `{part}`, after {:?}", skipped.last());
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
