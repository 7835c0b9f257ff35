//! Tests of the dialog with a scripted SMTP server.

use std::sync::Arc;

use cluster_types::Timestamp;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::{TlsAcceptor, rustls};

use super::*;
use crate::Deferred;
use crate::tests::notification;

#[derive(Default)]
struct Script {
    offers_tls: bool,
    acknowledges_after: Duration,
    is_greylisting: bool,
}

/// Serves commands until STARTTLS or the end, and logs the first line of each. It knows no mailbox `gone`.
async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, script: &Script, log: &mut Vec<String>) {
    let (mut lines, mut is_data) = (BufReader::new(stream).lines(), false);
    while let Ok(Some(line)) = lines.next_line().await {
        if is_data && line != "." {
            continue;
        }
        let response = match line.split(' ').next().unwrap() {
            "EHLO" if script.offers_tls => "250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN",
            "EHLO" => "250-test\r\n250 AUTH PLAIN",
            "RCPT" if line.contains("gone") => "550 no such mailbox",
            "RCPT" if line.contains("grey") && script.is_greylisting => "451 try later",
            "DATA" => "354 go on",
            // The second line must not count as a response that has arrived through TLS.
            "STARTTLS" => "220 go on\r\n554 injected",
            _ => "250 ok",
        };
        is_data = line == "DATA";
        if line == "." {
            tokio::time::sleep(script.acknowledges_after).await;
        }
        lines.get_mut().write_all(format!("{response}\r\n").as_bytes()).await.unwrap();
        log.push(line.split(' ').next().unwrap().to_owned());
        if line == "STARTTLS" {
            return;
        }
    }
}

/// Returns a certificate that is marked as a CA, as one from `openssl req -x509` is, with its server's side.
fn self_signed() -> (String, TlsAcceptor) {
    let (key, mut parameters) = (
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(),
    );
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = parameters.self_signed(&key).unwrap();
    let config = rustls::ServerConfig::builder().with_no_client_auth().with_single_cert(vec![certificate.der().clone()], key.into());
    (certificate.pem(), TlsAcceptor::from(Arc::new(config.unwrap())))
}

/// Sends to a URL whose `HOST` is the server. Returns the result and the commands, with `|` where TLS begins.
async fn deliver(url: &str, script: Script, notification: &Notification, is_trusted: bool) -> (Result<(), DeliveryError>, String) {
    deliver_to(url, script, notification, is_trusted, &mut Deferred::default()).await
}

async fn deliver_to(
    url: &str,
    script: Script,
    notification: &Notification,
    is_trusted: bool,
    deferred: &mut Deferred,
) -> (Result<(), DeliveryError>, String) {
    let (listener, (pem, acceptor)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), self_signed());
    let channel = crate::parse_channel(&url.replace("HOST", &listener.local_addr().unwrap().to_string()), false).unwrap();
    let channel = Channel { ca: Some(if is_trusted { pem } else { self_signed().0 }), ..channel };
    let server = async {
        let (mut stream, mut log, is_implicit) = (listener.accept().await.unwrap().0, Vec::new(), url.starts_with("smtps"));
        if !is_implicit {
            stream.write_all(b"220 test\r\n").await.unwrap();
            serve(&mut stream, &script, &mut log).await;
        }
        if let Ok(mut stream) = acceptor.accept(stream).await {
            log.push("|".to_owned());
            stream.write_all(if is_implicit { b"220 test\r\n" } else { b"" }).await.unwrap();
            serve(stream, &script, &mut log).await;
        }
        log.join(" ")
    };
    tokio::join!(crate::send_to(&channel, notification, Timestamp(0), deferred), server)
}

#[tokio::test]
async fn a_refused_recipient_is_named_and_the_others_get_an_alert_but_no_test() {
    let (alert, test) = (notification(), Notification { alerts: Vec::new(), ..notification() });
    for (notification, to, commands) in [
        (&alert, "gone@a.test,ann@a.test", "EHLO MAIL RCPT RCPT DATA . QUIT"),
        (&alert, "gone@a.test", "EHLO MAIL RCPT QUIT"),
        (&test, "ann@a.test,gone@a.test", "EHLO MAIL RCPT RCPT QUIT"),
    ] {
        let (result, log) = deliver(&format!("smtp://HOST?to={to}"), Script::default(), notification, true).await;
        let DeliveryError { reason, is_partial, .. } = result.unwrap_err();
        assert!(reason.contains("gone@a.test") && reason.contains("no such mailbox") && !reason.contains("ann@"), "{reason}");
        assert_eq!((log.as_str(), is_partial), (commands, commands.contains("DATA")));
    }
}

#[tokio::test]
async fn a_password_is_sent_only_to_a_trusted_server_which_may_be_self_signed() {
    for (scheme, offers_tls, is_trusted, commands) in [
        ("smtp", true, true, "EHLO STARTTLS | EHLO AUTH MAIL RCPT DATA . QUIT"),
        ("smtps", false, true, "| EHLO AUTH MAIL RCPT DATA . QUIT"),
        ("smtp", true, false, "EHLO STARTTLS"),
        ("smtps", false, false, ""),
        ("smtp", false, true, "EHLO"),
    ] {
        let (url, script) = (format!("{scheme}://me:key@HOST?to=ann@a.test"), Script { offers_tls, ..Script::default() });
        let (result, log) = deliver(&url, script, &notification(), is_trusted).await;
        assert_eq!((log.as_str(), result.is_ok()), (commands, commands.contains("DATA")), "{result:?}");
    }
}

#[tokio::test]
async fn an_alert_waits_longer_for_its_acknowledgment_than_a_request_would() {
    let script = Script { acknowledges_after: crate::TEST_MAIL_TIMEOUT + Duration::from_secs(1), ..Script::default() };
    assert_eq!(deliver("smtp://HOST?to=ann@a.test", script, &notification(), true).await.0, Ok(()));
}

#[tokio::test]
async fn only_a_greylisted_recipient_is_tried_again() {
    let (url, mut deferred) = ("smtp://HOST?to=ann@a.test,gone@a.test,grey@a.test", Deferred::default());
    for (is_greylisting, commands, left) in
        [(true, "EHLO MAIL RCPT RCPT RCPT DATA . QUIT", 1), (true, "EHLO MAIL RCPT QUIT", 1), (false, "EHLO MAIL RCPT DATA . QUIT", 0)]
    {
        let (_, log) = deliver_to(url, Script { is_greylisting, ..Script::default() }, &notification(), true, &mut deferred).await;
        assert_eq!((log.as_str(), deferred.0.len()), (commands, left));
    }
}
