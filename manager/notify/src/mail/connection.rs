//! Connects to an SMTP server. lettre's own TLS cannot use the verifier with which the cluster checks other servers.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::Starttls;
use lettre::transport::smtp::extension::ClientId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// When a connection is encrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tls {
    /// From its start.
    Implicit,
    /// After STARTTLS, which the server must offer.
    Required,
    /// After STARTTLS, if the server offers it.
    Opportunistic,
    None,
}

/// The address of a server, and how to trust it.
pub(super) struct Server<'s> {
    pub(super) host: &'s str,
    pub(super) port: u16,
    pub(super) tls: Tls,
    pub(super) ca: Option<&'s str>,
}

impl Server<'_> {
    /// Returns a connection on which the server has responded to EHLO.
    pub(super) async fn connect(&self, hello: &ClientId) -> Result<AsyncSmtpConnection, Box<dyn Error + Send + Sync>> {
        let socket = TcpStream::connect((self.host, self.port)).await?.into_std()?;
        let mut greeting: &[u8] = b"";
        if self.tls != Tls::Implicit {
            let mut plain = AsyncSmtpConnection::connect_with_transport(Box::new(TcpStream::from_std(socket.try_clone()?)?), hello).await?;
            match (self.tls, plain.can_starttls()) {
                (Tls::Required, false) => return Err("it does not offer STARTTLS, which sending a password requires".into()),
                (Tls::None, _) | (_, false) => return Ok(plain),
                _ => drop(plain.command(Starttls).await?),
            }
            // Anything else that `plain` has read is dropped with it, so no plain text counts as encrypted.
            greeting = b"220 \r\n";
        }
        let connector = TlsConnector::from(Arc::new(cluster_trust::client_config(self.ca).await?));
        let stream = connector.connect(self.host.to_owned().try_into()?, TcpStream::from_std(socket)?).await?;
        Ok(AsyncSmtpConnection::connect_with_transport(Box::new(Encrypted { greeting, stream }), hello).await?)
    }
}

#[derive(Debug)]
struct Encrypted {
    /// What is read first. lettre expects a greeting, but a server sends none after STARTTLS.
    greeting: &'static [u8],
    stream: TlsStream<TcpStream>,
}

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.get_ref().0.peer_addr()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.greeting {
            [] => Pin::new(&mut self.stream).poll_read(context, buffer),
            _ => Pin::new(&mut self.greeting).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
