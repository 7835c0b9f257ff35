//! Tests of URLs, of hostile text in each format, and of HTTP failures.

use cluster_types::NamedId;
use cluster_types::alert::{Alert, Problem, Rule, Severity};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const HOSTILE: &str = "<!channel> @everyone [a](http://b) `c`\r\nBcc: d@e.test =?utf-8?q?x?=";

pub(crate) fn notification() -> Notification {
    let [key, kind, name, summary, next] = [HOSTILE; 5].map(str::to_owned);
    let (details, output) = (vec![HOSTILE.to_owned(), "é".repeat(3_000)], "password".to_owned());
    let problem =
        Problem { key, rule: Rule::CrashLoop, severity: Severity::Critical, kind, name, summary, details, output, next, revision: 1 };
    Notification {
        id: "1".to_owned(),
        cluster: "lab".to_owned(),
        dashboard: None,
        alerts: vec![(NamedId::from_bits(1), Alert::new(problem, Timestamp(0)))],
        release: None,
    }
}

fn body(url: &str, includes_output: bool) -> Value {
    let channel = Channel { includes_output, ..parse_channel(url, false).unwrap() };
    payload::body(&channel, &str::from_utf8(channel.url.bytes()).unwrap().parse().unwrap(), &notification()).unwrap()
}

#[test]
fn the_url_selects_the_type() {
    for (url, kind, host) in [
        ("\u{feff}HTTP://user:key@example.test:81/key\r\n", "webhook", "example.test:81"),
        ("https://hooks.slack.com/services/key", "slack", "hooks.slack.com"),
        ("https://hooks.slack.com.example.test/key", "webhook", "hooks.slack.com.example.test"),
        ("https://discord.com/api/webhooks/1/key", "discord", "discord.com"),
        ("telegram://12:key@-100", "telegram", "api.telegram.org"),
        ("ntfy+http://[::1]:81/key", "ntfy", "[::1]:81"),
        ("smtp://me@example.test:key@mail.test?to=a+b@example.test,c@example.test", "mail", "mail.test"),
    ] {
        let channel = parse_channel(url, false).unwrap();
        assert_eq!((channel.kind.word(), channel.host.as_str()), (kind, host));
    }
}

#[test]
fn an_invalid_url_is_explained_without_repeating_it() {
    for (url, reason) in [
        ("example.test/SECRET", "must start with"),
        ("file:///SECRET", "not known"),
        ("https://a.test/SECRET\nhttps://b.test", "one line"),
        ("ntfy://SECRET", "no topic"),
        ("telegram://SECRET@", "no chat"),
        ("smtp://me:SECRET@mail.test?from=a@b.test", "no recipient"),
        ("smtp://me:SECRET/x@mail.test", "%2F"),
        ("smtp://mail.test?to=a@b.test%0D%0ABcc:SECRET", "not a mail address"),
    ] {
        let error = parse_channel(url, false).unwrap_err();
        assert!(error.contains(reason) && !error.contains("SECRET"), "{url}: {error}");
    }
}

#[test]
fn hostile_text_stays_text_and_fits() {
    for (url, field, limit, forbidden) in [
        ("slack+https://a.test", "text", 4_000, &["<", " @e"][..]),
        ("discord+https://a.test", "content", 2_000, &[" [a]", " `c"]),
        ("telegram://1:a@2", "text", 4_096, &[" @e"]),
        ("ntfy://a.test/b", "message", 4_096, &[]),
    ] {
        let text = body(url, true)[field].as_str().unwrap().to_owned();
        assert!(
            text.len() <= limit && text.contains("everyone") && !forbidden.iter().chain(&["\nBcc"]).any(|part| text.contains(part)),
            "{text}"
        );
    }
    let settings = mail::MailSettings::parse(&"smtp://a.test?to=a+b@c.test".parse().unwrap()).unwrap();
    let mail = String::from_utf8(settings.message(&notification(), false).unwrap().formatted()).unwrap();
    assert!(mail.contains("To: a+b@c.test\r\n") && !mail.contains("\nBcc") && !mail.contains("=?utf-8?q?x"), "{mail}");
}

#[test]
fn a_name_with_an_at_sign_can_be_pasted() {
    for url in ["slack+https://a.test", "telegram://1:a@2"] {
        assert!(body(url, false)["text"].as_str().unwrap().contains("d@e.test"), "{url}");
    }
}

#[test]
fn the_reason_of_a_server_is_shown_without_the_secrets_of_the_url() {
    let url = "https://me:p%40ss@a.test/api/bot12:TOKEN/send?key=QUERYKEY".parse().unwrap();
    for (body, expected) in [
        (r#"{"ok":false,"description":"Bad Request: chat not found"}"#, Some("Bad Request: chat not found")),
        (r#"{"message":"Unknown Webhook","code":10015}"#, Some("Unknown Webhook")),
        (r#"{"error":"no \u0054OKEN"}"#, Some("no ***")),
        ("no_service\n", Some("no_service")),
        ("api:\x1b bot12:TOKEN?key=QUERYKEY for p@ss", Some("api:  ***:***?key=*** for ***")),
        ("<html>TOKEN", Some("***")),
        ("Basic bWU6cEBzcw==", Some("Basic ***==")),
        ("", None),
    ] {
        assert_eq!(reason::of_response(body, &url).as_deref(), expected);
    }
}

/// Answers one request, and returns its body.
async fn respond(listener: &tokio::net::TcpListener, status: u16, body: &str) -> Value {
    let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
    while !request.ends_with(b"}") {
        assert!(stream.read_buf(&mut request).await.unwrap() > 0);
    }
    let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.unwrap();
    serde_json::from_str(str::from_utf8(&request).unwrap().lines().last().unwrap()).unwrap()
}

#[tokio::test]
async fn a_telegram_group_that_has_become_a_supergroup_gets_the_message() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel =
        parse_channel(&format!("telegram+http://{}/bot1:a/sendMessage?chat_id=-1", listener.local_addr().unwrap()), false).unwrap();
    let respond = async |status: u16, body: &str| respond(&listener, status, body).await["chat_id"].clone();
    let server = async { [respond(400, r#"{"parameters":{"migrate_to_chat_id":-1002}}"#).await, respond(200, "{}").await] };
    let notification = notification();
    assert_eq!(tokio::join!(send(&channel, &notification, Timestamp(0)), server), (Ok(()), ["-1".into(), "-1002".into()]));
}

#[tokio::test]
async fn a_refusal_with_the_status_200_is_a_failure() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (kind, body, expected) in [
        ("slack", "ok", None),
        ("slack", r#"{"ok":false,"error":"invalid_auth"}"#, Some("200 OK: invalid_auth")),
        ("ntfy", "<h1>Log in</h1>", Some("200 OK: Log in")),
        ("webhook", "<h1>Thanks</h1>", None),
        ("webhook", r#"{"errcode":0,"errmsg":"ok"}"#, None),
        ("webhook", r#"{"errcode":7,"errmsg":"no keyword"}"#, Some("200 OK: no keyword")),
        ("webhook", "\u{feff}{\"errcode\":\"7\",\"errmsg\":\"bad\"}", Some("200 OK: 7: bad")),
        ("webhook", r#"{"code":19021,"msg":"wrong signature"}"#, Some("200 OK: wrong signature")),
        ("webhook", r#"{"code":200,"msg":"ok","error":""}"#, None),
        ("webhook", r#"{"error":{"message":"no route"}}"#, Some("200 OK: no route")),
        ("webhook", &format!(r#"{{"ok":false,"error":"refused","echo":"{}"}}"#, "x".repeat(70_000)), Some("200 OK: refused")),
        ("webhook", r#"{"error":true,"message":"no room"}"#, Some("200 OK: no room")),
        ("webhook", r#"{"code":"403"}"#, Some("200 OK: 403")),
        ("webhook", r#"{"ok":true,"error":"none"}"#, None),
        ("webhook", r#"{"status":"error","message":"no room"}"#, Some("200 OK: no room")),
        ("webhook", r#"{"success":false,"message":"Unknown Webhook"}"#, Some("200 OK: Unknown Webhook")),
    ] {
        let channel = parse_channel(&format!("{kind}+http://{}/webhooks", listener.local_addr().unwrap()), false).unwrap();
        let notification = notification();
        let (sent, _) = tokio::join!(send(&channel, &notification, Timestamp(0)), respond(&listener, 200, body));
        assert_eq!(sent.as_ref().err().and_then(|error| error.reason.split("with ").nth(1)), expected);
    }
}

#[test]
fn output_is_sent_only_on_request() {
    assert_eq!([false, true].map(|wanted| body("https://a.test", wanted).to_string().contains("password")), [false, true]);
}

#[tokio::test]
async fn redirects_and_rate_limits_are_failures() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = parse_channel(&format!("http://{}/SECRET", listener.local_addr().unwrap()), true).unwrap();
    let (notification, date) = (notification(), "503 Unavailable\r\nRetry-After: Thu, 01 Jan 1970 00:01:00 GMT");
    for (head, delay) in [("302 Found\r\nLocation: /", None), ("429 Slow\r\nRetry-After: 7", Some(7)), (date, Some(60))] {
        let respond = async {
            let mut stream = listener.accept().await.unwrap().0;
            assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
            stream.write_all(format!("HTTP/1.1 {head}\r\nContent-Length: 6\r\n\r\nSECRET").as_bytes()).await.unwrap();
        };
        let error = tokio::join!(send(&channel, &notification, Timestamp(0)), respond).0.unwrap_err();
        assert!(error.reason.contains(&head[..3]) && !error.reason.contains("SECRET"), "{error:?}");
        assert_eq!(error.retry_after, delay.map(Duration::from_secs));
    }
    drop(listener);
    let reason = send(&channel, &notification, Timestamp(0)).await.unwrap_err().reason;
    assert!(reason.contains("refused") && !reason.contains("SECRET"), "{reason}");
}

#[test]
fn a_message_links_to_the_page_of_its_object() {
    let mut notification = Notification { dashboard: Some("https://ops.test".to_owned()), ..notification() };
    for (kind, name, page) in
        [("service", "web", "services/web"), ("volume", "db@h1 #", "volumes/db%40h1%20%23"), ("certificate", "a", "alerts")]
    {
        let problem = &mut notification.alerts[0].1.problem;
        (problem.kind, problem.name) = (kind.to_owned(), name.to_owned());
        let body = crate::text::Text::of(&notification, false).body;
        assert_eq!(body.lines().last(), Some(format!("Dashboard: https://ops.test/#/{page}").as_str()));
    }
}
