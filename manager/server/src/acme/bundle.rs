//! Parses and validates a certificate chain and its key, whether issued over ACME or imported. A
//! certificate that passes validation can be served by every router.

use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_types::Timestamp;
use cluster_types::certificate::IssuedCertificate;
use instant_acme::CertificateIdentifier;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{GeneralName, X509Certificate};

/// The maximum size of a chain and its key.
const MAX_BUNDLE_BYTES: usize = 64 << 10;
/// How far the issuing CA's clock may be ahead of ours.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Parses and validates a PEM chain and key. `key` may be empty if `chain` contains the key.
///
/// # Errors
/// Returns the reason why clients would reject the certificate.
pub(crate) fn parse(chain: &str, key: &str, now: Timestamp) -> Result<IssuedCertificate, String> {
    let bundle = format!("{}\n{key}", chain.trim_end()).into_bytes();
    if bundle.len() > MAX_BUNDLE_BYTES {
        return Err(format!("it is larger than {MAX_BUNDLE_BYTES} bytes"));
    }
    let chain: Vec<_> = CertificateDer::pem_slice_iter(&bundle).collect::<Result<_, _>>().map_err(|_| "it is not valid PEM")?;
    let first = chain.first().ok_or("it has no BEGIN CERTIFICATE block")?;
    let (_, leaf) = x509_parser::parse_x509_certificate(first).map_err(|error| format!("it cannot be parsed: {error}"))?;
    let key =
        PrivateKeyDer::from_pem_slice(&bundle).map_err(|_| "there is no private key in PEM format, or the key is password-protected")?;
    let paired = CertifiedKey::from_der(chain.clone(), key, &rustls::crypto::aws_lc_rs::default_provider());
    paired.map_err(|error| format!("the key does not match the first certificate in the chain, or is too weak ({error})"))?;
    let (life, names) = (leaf.validity(), alt_names(&leaf));
    let until = from_unix_seconds(life.not_after.timestamp());
    if until <= now || from_unix_seconds(life.not_before.timestamp()) > now.plus(MAX_CLOCK_SKEW) {
        return Err(format!("it is not currently valid: its validity period is {} to {}", life.not_before, life.not_after));
    }
    if names.is_empty() {
        return Err("it has no subjectAltName, which clients require".to_owned());
    }
    let signer = leaf.issuer().iter_common_name().find_map(|name| name.as_str().ok()).map_or_else(|| leaf.issuer().to_string(), Into::into);
    Ok(IssuedCertificate { bundle: bundle.into(), names, signer, since: now, until, renewal: None })
}

fn alt_names(leaf: &X509Certificate<'_>) -> Vec<String> {
    let all = leaf.subject_alternative_name().ok().flatten().into_iter().flat_map(|names| &names.value.general_names);
    let name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| Ipv4Addr::from(bytes).to_string()),
        _ => None,
    };
    all.filter_map(name).collect()
}

/// Returns the identifier that refers to the certificate in requests to the ACME server.
pub(super) fn identifier(issued: &IssuedCertificate) -> Option<CertificateIdentifier<'static>> {
    CertificateIdentifier::try_from(&CertificateDer::from_pem_slice(issued.bundle.bytes()).ok()?).ok()
}

pub(super) fn from_unix_seconds(seconds: i64) -> Timestamp {
    Timestamp::from_unix(Duration::from_secs(seconds.try_into().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn certificates_that_no_client_would_accept_are_rejected() {
        let (key, now) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), from_unix_seconds(date_time_ymd(2030, 6, 1).unix_timestamp()));
        let made = |names: &[&str], year| {
            let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
            (params.not_before, params.not_after) = (date_time_ymd(year, 1, 1), date_time_ymd(year + 1, 1, 1));
            params.self_signed(&key).unwrap().pem()
        };
        let (good, own) = (made(&["*.Shop.example", "10.0.0.1"], 2030), key.serialize_pem());
        assert_eq!(parse(&good, &own, now).unwrap().names, ["*.shop.example", "10.0.0.1"]);
        assert!(parse(&format!("{own}{good}"), "", now).is_ok());
        for (chain, key, why) in [
            (made(&["a"], 2028), own.clone(), "not currently valid"),
            (made(&["a"], 2031), own.clone(), "not currently valid"),
            (made(&[], 2030), own.clone(), "subjectAltName"),
            (good.clone(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(), "does not match"),
            (good, String::new(), "no private key"),
            ("hello".to_owned(), own, "BEGIN CERTIFICATE"),
        ] {
            assert!(parse(&chain, &key, now).unwrap_err().contains(why), "{why}");
        }
    }
}
