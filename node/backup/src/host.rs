//! The backup process's connection to its own daemon, which knows the containers and the images.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use cluster_backup_host::protocol::{Message, Setup, encode};
use cluster_runtime::Freezer;

use crate::leader::Leader;
use crate::lock;

/// The connection, which carries one request at a time.
pub(crate) struct Host {
    pub(crate) setup: Setup,
    /// Receives the error output of failed commands.
    leader: Arc<Leader>,
    idle: Mutex<Option<BufReader<UnixStream>>>,
    is_idle: Condvar,
}

/// A request in progress. Reading from it yields the data of the response.
pub(crate) struct Exchange {
    host: Arc<Host>,
    stream: Option<BufReader<UnixStream>>,
    /// The bytes that remain of the current `Data` message, or `None` after the end.
    remaining: Option<usize>,
}

impl Host {
    pub(crate) fn connect(stream: UnixStream, leader: Arc<Leader>) -> io::Result<Arc<Self>> {
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.read_line(&mut line)?;
        Ok(Arc::new(Self { setup: serde_json::from_str(&line)?, leader, idle: Mutex::new(Some(stream)), is_idle: Condvar::new() }))
    }

    /// Sends a request, once the previous one has ended.
    pub(crate) fn request(self: &Arc<Self>, message: &Message) -> io::Result<Exchange> {
        let stream = self.is_idle.wait_while(lock(&self.idle), |idle| idle.is_none()).unwrap_or_else(PoisonError::into_inner).take();
        let mut exchange = Exchange { host: Arc::clone(self), stream, remaining: Some(0) };
        exchange.send(message).map(|()| exchange)
    }

    /// Returns the freezers of the containers that can write to the volumes.
    pub(crate) fn writers(self: &Arc<Self>, volumes: &[String], hold: bool) -> io::Result<Vec<Freezer>> {
        match self.request(&Message::FindWriters { volumes: volumes.to_vec(), hold })?.receive()? {
            Message::Writers(freezers) => Ok(freezers),
            Message::End(Err(reason)) => Err(io::Error::other(reason)),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Creates and returns the job's directory for temporary files.
    pub(crate) fn work_directory(&self) -> io::Result<PathBuf> {
        let path = self.setup.volumes.work(self.setup.id);
        cluster_runtime::record::private_dir(&path).map(|()| path)
    }
}

impl Exchange {
    fn stream(&mut self) -> io::Result<&mut BufReader<UnixStream>> {
        self.stream.as_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    pub(crate) fn send(&mut self, message: &Message) -> io::Result<()> {
        self.stream()?.get_mut().write_all(&encode(message)?)
    }

    pub(crate) fn send_data(&mut self, data: &[u8]) -> io::Result<()> {
        self.send(&Message::Data(data.len()))?;
        self.stream()?.get_mut().write_all(data)
    }

    fn receive(&mut self) -> io::Result<Message> {
        let mut line = String::new();
        self.stream()?.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Waits for the end of the response.
    pub(crate) fn wait(mut self) -> io::Result<()> {
        while self.remaining.is_some() {
            io::copy(&mut self, &mut io::sink())?;
        }
        Ok(())
    }
}

impl Read for Exchange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.remaining == Some(0) {
            self.remaining = match self.receive()? {
                Message::Data(length) => Some(length),
                Message::OutputEnd => return Ok(0),
                Message::ErrorOutput(output) => {
                    self.host.leader.report_command_output(output);
                    Some(0)
                }
                Message::End(outcome) => outcome.map(|()| None).map_err(io::Error::other)?,
                _ => return Err(io::ErrorKind::InvalidData.into()),
            };
        }
        let Some(remaining) = self.remaining else { return Ok(0) };
        let length = remaining.min(buffer.len());
        self.stream()?.read_exact(&mut buffer[..length])?;
        self.remaining = Some(remaining - length);
        Ok(length)
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        *lock(&self.host.idle) = self.stream.take();
        self.host.is_idle.notify_one();
    }
}
