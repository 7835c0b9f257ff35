//! Log drivers and their options: where container output is sent, and how much of it the host
//! keeps.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bytes::parse_bytes;

/// The logging configuration of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Logging {
    /// The log driver.
    pub driver: LogDriver,
    /// The driver's options, with Docker's names. The options for the local log work with every
    /// driver that keeps one.
    pub options: BTreeMap<String, String>,
}

/// The destination of a container's output. The host also keeps a local copy so that logs can
/// always be read, unless the driver is [`LogDriver::None`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogDriver {
    /// Keeps the output only on the host.
    #[default]
    Local,
    /// The same as `Local`, under the name of Docker's default driver.
    JsonFile,
    /// Discards the output.
    None,
    /// A syslog server.
    Syslog,
    /// The host's systemd journal.
    Journald,
    /// A Graylog server.
    Gelf,
    /// A Fluentd server.
    Fluentd,
}

/// The options that control rotation of the local log.
pub const LOCAL_LOG_OPTIONS: [&str; 2] = ["max-size", "max-file"];

impl LogDriver {
    /// All drivers.
    pub const ALL: [Self; 7] = [Self::Local, Self::JsonFile, Self::None, Self::Syslog, Self::Journald, Self::Gelf, Self::Fluentd];

    /// Returns Docker's name for the driver.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::JsonFile => "json-file",
            Self::None => "none",
            Self::Syslog => "syslog",
            Self::Journald => "journald",
            Self::Gelf => "gelf",
            Self::Fluentd => "fluentd",
        }
    }

    /// Returns the driver with the given name.
    #[must_use]
    pub fn from_name(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|driver| driver.as_str() == word)
    }

    /// Returns whether the driver sends output somewhere in addition to the local log.
    #[must_use]
    pub fn forwards(self) -> bool {
        !matches!(self, Self::Local | Self::JsonFile | Self::None)
    }

    /// Returns the name of the option that holds the destination address.
    #[must_use]
    pub fn address_option(self) -> Option<&'static str> {
        match self {
            Self::Syslog => Some("syslog-address"),
            Self::Gelf => Some("gelf-address"),
            Self::Fluentd => Some("fluentd-address"),
            Self::Local | Self::JsonFile | Self::None | Self::Journald => None,
        }
    }

    /// Returns the driver's own options, excluding those for the local log.
    #[must_use]
    pub fn options(self) -> &'static [&'static str] {
        match self {
            Self::Local | Self::JsonFile | Self::None => &[],
            Self::Syslog => &["syslog-address", "syslog-facility", "syslog-format", "tag"],
            Self::Journald => &["tag", "labels", "env"],
            Self::Gelf => &["gelf-address", "tag", "labels", "env"],
            Self::Fluentd => &["fluentd-address", "tag", "labels", "env"],
        }
    }

    /// Returns whether the driver accepts `option`.
    #[must_use]
    pub fn supports_option(self, option: &str) -> bool {
        self.options().contains(&option) || self != Self::None && LOCAL_LOG_OPTIONS.contains(&option)
    }
}

/// The Docker template fields that are allowed in the `tag` option, as in `{{.Name}}`.
pub const TAG_FIELDS: [&str; 5] = [".Name", ".ID", ".FullID", ".ImageName", ".ImageID"];
/// The values of `syslog-format`. The first is the default.
pub const SYSLOG_FORMATS: [&str; 4] = ["", "rfc3164", "rfc5424", "rfc5424micro"];
/// The syslog facility names, indexed by facility number.
pub const SYSLOG_FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "ntp", "audit", "alert", "clock",
    "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];

/// The transport used to reach a log destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// UDP, with one datagram per line.
    Udp,
    /// TCP.
    Tcp,
    /// A Unix datagram socket on the host.
    Datagram,
    /// A Unix stream socket on the host.
    Stream,
}

/// The address to which a log driver sends output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDestination {
    /// The transport.
    pub transport: Transport,
    /// `HOST:PORT`, or the path of a socket.
    pub place: String,
}

impl LogDestination {
    fn new(transport: Transport, place: &str) -> Self {
        Self { transport, place: place.to_owned() }
    }

    /// Parses `udp://HOST[:PORT]`, `tcp://HOST[:PORT]` or `unix://PATH`. If `usual` gives a default
    /// transport, `HOST[:PORT]` is also accepted.
    fn parse(text: &str, usual: Option<Transport>, port: u16) -> Result<Self, String> {
        let (scheme, place) = text.split_once("://").unwrap_or(("", text));
        let transport = match (scheme, usual) {
            ("", Some(transport)) => transport,
            ("udp", _) => Transport::Udp,
            ("tcp", _) => Transport::Tcp,
            ("unixgram", _) => Transport::Datagram,
            // No default transport is given for syslog. A syslog server listens on a datagram
            // socket, so `unix://` means a datagram socket in this case.
            ("unix", None) => Transport::Datagram,
            ("unix", Some(_)) => Transport::Stream,
            ("tls" | "tcp+tls", _) => return Err(format!("`{text}`: TLS is not supported yet")),
            _ => return Err(format!("`{text}` is not a valid log server address: use a value such as tcp://logs.example:{port}")),
        };
        let is_path = matches!(transport, Transport::Datagram | Transport::Stream);
        let is_place = if is_path { place.starts_with('/') } else { is_host(place) };
        if !is_place {
            return Err(format!("`{text}` has no valid host or socket path: use a value such as tcp://logs.example:{port}"));
        }
        let has_port = is_path || place.rsplit_once(':').is_some_and(|(host, _)| !host.contains(':') || host.ends_with(']'));
        Ok(Self { transport, place: if has_port { place.to_owned() } else { format!("{place}:{port}") } })
    }
}

/// Returns whether `place` is `HOST` or `HOST:PORT`. An IPv6 address must be in brackets.
fn is_host(place: &str) -> bool {
    let (host, port) = match place.rsplit_once(':') {
        Some((host, port)) if !host.starts_with('[') || host.ends_with(']') => (host, port.parse::<u16>().is_ok_and(|port| port != 0)),
        _ => (place, true),
    };
    port && !host.is_empty()
        && host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c) || host.starts_with('[') && ":[]".contains(c))
}

impl Logging {
    /// Returns where output is sent in addition to the local log, if anywhere.
    ///
    /// # Errors
    /// Fails if the address is invalid, or is required and missing.
    pub fn destination(&self) -> Result<Option<LogDestination>, String> {
        let given = self.driver.address_option().and_then(|option| self.options.get(option)).map(String::as_str);
        let missing = || "has no address: set the option gelf-address, such as udp://logs.example:12201".to_owned();
        Ok(Some(match self.driver {
            LogDriver::Local | LogDriver::JsonFile | LogDriver::None => return Ok(None),
            LogDriver::Journald => LogDestination::new(Transport::Datagram, "/run/systemd/journal/socket"),
            LogDriver::Syslog => match given {
                Some(text) => LogDestination::parse(text, None, 514)?,
                None => LogDestination::new(Transport::Datagram, "/dev/log"),
            },
            LogDriver::Gelf => LogDestination::parse(given.ok_or_else(missing)?, None, 12_201)?,
            LogDriver::Fluentd => LogDestination::parse(given.unwrap_or("127.0.0.1"), Some(Transport::Tcp), 24_224)?,
        }))
    }

    /// Returns whether this is the default configuration.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the maximum size of one log file, if `max-size` is set and valid.
    #[must_use]
    pub fn max_file_bytes(&self) -> Option<u64> {
        self.options.get("max-size").and_then(|size| parse_bytes(size).ok()).filter(|size| *size > 0)
    }

    /// Returns the maximum number of log files, if `max-file` is set and valid.
    #[must_use]
    pub fn max_files(&self) -> Option<u64> {
        self.options.get("max-file").and_then(|files| files.parse().ok()).filter(|files| *files > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receiver(driver: LogDriver, address: &str) -> Result<(Transport, String), String> {
        let options = driver.address_option().map(|option| (option.to_owned(), address.to_owned())).into_iter().collect();
        Logging { driver, options }.destination().map(|receiver| receiver.map(|receiver| (receiver.transport, receiver.place)).unwrap())
    }

    #[test]
    fn log_receiver_addresses_are_parsed_with_dockers_defaults() {
        use LogDriver::{Fluentd, Gelf, Journald, Syslog};
        use Transport::{Datagram, Stream, Tcp, Udp};
        for (driver, address, transport, place) in [
            (Syslog, "udp://logs", Udp, "logs:514"),
            (Syslog, "tcp://10.0.0.1:1514", Tcp, "10.0.0.1:1514"),
            (Syslog, "tcp://[fd00::1]", Tcp, "[fd00::1]:514"),
            (Syslog, "unix:///run/log", Datagram, "/run/log"),
            (Gelf, "udp://logs:1", Udp, "logs:1"),
            (Fluentd, "logs:24225", Tcp, "logs:24225"),
            (Fluentd, "logs", Tcp, "logs:24224"),
            (Fluentd, "unix:///run/fluent", Stream, "/run/fluent"),
            (Journald, "", Datagram, "/run/systemd/journal/socket"),
        ] {
            assert_eq!(receiver(driver, address), Ok((transport, place.to_owned())), "{address}");
        }
        for wrong in
            ["logs", "http://logs", "tcp+tls://logs", "tcp://", "tcp://logs:x", "tcp://logs:0", "unix://log", "udp://a b", "tcp://a:b:1"]
        {
            assert!(receiver(Syslog, wrong).is_err(), "{wrong}");
        }
        assert!(Logging { driver: Gelf, ..Logging::default() }.destination().is_err());
        assert_eq!(Logging::default().destination(), Ok(None));
    }
}
