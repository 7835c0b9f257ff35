//! TLS termination and certificate selection. The handshake fails for a host name without a
//! certificate, because an untrusted default certificate would teach users to ignore browser
//! warnings.

mod replica;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use aws_lc_rs::digest::{SHA256, digest};
use cluster_types::route::wildcard_of;
use cluster_types::{NamedId, SyncUpdate};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::{Ticketer, default_provider};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{Acceptor, NoServerSessionStorage, ResolvesServerCertUsingSni};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use x509_parser::prelude::GeneralName;

pub(crate) use self::replica::connect;
use crate::control_socket::CertificateBundle;
use crate::router::Router;

/// The ALPN protocol of the ACME TLS-ALPN-01 challenge (RFC 8737).
const ACME_ALPN_PROTOCOL: &[u8] = b"acme-tls/1";
/// The encoded `unrecognized_name` alert, which rustls has no API to send.
const UNRECOGNIZED_NAME_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

/// The certificates that a router serves, indexed by host name.
pub(crate) struct Certificates {
    usual: ServerConfig,
    all: Mutex<BTreeMap<(NamedId, u64), Arc<ServedCertificate>>>,
    by_name: ArcSwap<HashMap<String, Arc<ServedCertificate>>>,
}

struct ServedCertificate {
    config: Arc<ServerConfig>,
    names: Vec<String>,
    /// The times at which the cluster obtained the certificate and at which it expires.
    since: u64,
    until: x509_parser::time::ASN1Time,
}

impl Certificates {
    pub(crate) fn new() -> Result<Self, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
        let mut usual = builder.with_no_client_auth().with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
        usual.alpn_protocols = ["h2", "http/1.1", "http/1.0"].map(Into::into).into();
        (usual.ticketer, usual.session_storage, usual.send_tls13_tickets) = (Ticketer::new()?, Arc::new(NoServerSessionStorage {}), 1);
        Ok(Self { usual, all: Mutex::default(), by_name: ArcSwap::default() })
    }

    /// Applies a certificate update. Certificates that cannot be parsed are skipped. That should
    /// not happen, because the managers have already validated them in the same way.
    pub(crate) fn apply(&self, news: &SyncUpdate<CertificateBundle>) {
        let mut all = self.all.lock();
        all.retain(|key, _| !news.full && !news.remove.contains(key));
        all.extend(news.put.iter().filter_map(|bundle| Some((bundle.key, Arc::new(self.load(bundle)?)))));
        let mut oldest_first: Vec<&Arc<ServedCertificate>> = all.values().collect();
        oldest_first.sort_by_key(|served| served.until);
        self.by_name
            .store(Arc::new(oldest_first.into_iter().flat_map(|it| it.names.iter().map(|name| (name.clone(), Arc::clone(it)))).collect()));
    }

    /// Returns the TLS configuration for a host. Between an exact and a wildcard certificate, it
    /// prefers an unexpired one, and then the newer one.
    pub(crate) fn find(&self, host: &str) -> Option<Arc<ServerConfig>> {
        let (by_name, now) = (self.by_name.load(), x509_parser::time::ASN1Time::now());
        let both = [by_name.get(host), wildcard_of(host).and_then(|wildcard| by_name.get(&wildcard))];
        both.into_iter().flatten().max_by_key(|served| (served.until > now, served.since)).map(|served| Arc::clone(&served.config))
    }

    fn load(&self, bundle: &CertificateBundle) -> Option<ServedCertificate> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(bundle.pem.as_bytes()).collect::<Result<_, _>>().ok()?;
        let config = self.config(chain.clone(), PrivateKeyDer::from_pem_slice(bundle.pem.as_bytes()).ok()?)?.into();
        let (_, leaf) = x509_parser::parse_x509_certificate(chain.first()?).ok()?;
        let names = leaf.subject_alternative_name().ok()??.value.general_names.iter().filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            GeneralName::IPAddress([a, b, c, d]) => Some(Ipv4Addr::new(*a, *b, *c, *d).to_string()),
            _ => None,
        });
        Some(ServedCertificate { config, names: names.collect(), since: bundle.key.1, until: leaf.validity().not_after })
    }

    /// Creates a configuration with a self-signed certificate that holds only the response to a
    /// TLS-ALPN-01 challenge.
    fn challenge_config(&self, host: &str, answer: &str) -> Option<Arc<ServerConfig>> {
        let (mut params, key) =
            (rcgen::CertificateParams::new([host.to_owned()]).ok()?, rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?);
        params.custom_extensions = vec![rcgen::CustomExtension::new_acme_identifier(digest(&SHA256, answer.as_bytes()).as_ref())];
        let mut config = self.config(vec![params.self_signed(&key).ok()?.into()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
        config.alpn_protocols = vec![ACME_ALPN_PROTOCOL.into()];
        Some(config.into())
    }

    fn config(&self, chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Option<ServerConfig> {
        let (key, mut config) = (self.usual.crypto_provider().key_provider.load_private_key(key).ok()?, self.usual.clone());
        config.cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        Some(config)
    }
}

/// Performs the TLS handshake. Returns `None` if no request will follow. Without SNI, the
/// certificate is selected by the IP address that the client connected to.
pub(crate) async fn accept(router: &Router, stream: TcpStream) -> io::Result<Option<TlsStream<TcpStream>>> {
    let mut start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let is_authority = start.client_hello().alpn().is_some_and(|offered| offered.eq([ACME_ALPN_PROTOCOL]));
    let host = match start.client_hello().server_name() {
        Some(name) => name.trim_end_matches('.').to_ascii_lowercase(),
        None => start.io.local_addr()?.ip().to_canonical().to_string(),
    };
    let proof = || router.certificates.challenge_config(&host, router.table.load().all.challenges.get(&host)?);
    match if is_authority { proof() } else { router.certificates.find(&host) } {
        Some(config) => Ok(Some(start.into_stream(config).await?).filter(|_| !is_authority)),
        None => start.io.write_all(&UNRECOGNIZED_NAME_ALERT).await.map(|()| None),
    }
}
