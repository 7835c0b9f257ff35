//! Tests of the S3 client, against a scripted server.

use std::sync::{Arc, Mutex};

use cluster_api::pb::RepositoryFile;
use cluster_types::backup::Bucket;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

/// Starts a server that gives each response once, and then repeats the last. A response is a status line
/// with headers, and a body. Returns its store, and the heads of the requests in lowercase.
async fn server(responses: Vec<(&'static str, String)>) -> (S3Store, Arc<Mutex<Vec<String>>>) {
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Mutex::new(Vec::new())));
    let (store, seen) = (store_at(&format!("http://{}", listener.local_addr().unwrap())), Arc::clone(&requests));
    cluster_async::spawn(async move {
        for (status, body) in responses.iter().chain(responses.last().into_iter().cycle()) {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let head = head.to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |text| text.parse().unwrap());
            stream.read_exact(&mut vec![0; length]).await.unwrap();
            seen.lock().unwrap().push(head);
            let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (store, requests)
}

fn store_at(endpoint: &str) -> S3Store {
    let bucket = Bucket { endpoint: endpoint.to_owned(), region: "us-east-1".to_owned(), ..Bucket::parse("s3://backups").unwrap() };
    S3Store::new(&bucket, "cluster").unwrap()
}

fn error(code: &str, message: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>")
}

fn config() -> File {
    File::new(RepositoryFile::FileConfig, "").unwrap()
}

#[tokio::test]
async fn an_upload_has_a_checksum_and_outlasts_a_server_that_is_overloaded() {
    let busy = ("503 Slow Down\r\nretry-after: 2", error("SlowDown", "Reduce your request rate."));
    let script = [vec![busy; 4], vec![("200 OK", String::new())]].concat();
    let ((long, requests), (short, _)) = (server(script.clone()).await, server(script).await);
    let (short, file) = (short.with_short_retries(), config());
    let outcomes = tokio::join!(long.put(&file, "abc".into()), short.put(&file, "abc".into()));
    assert_eq!((outcomes.0, outcomes.1.unwrap_err().contains("SlowDown")), (Ok(()), true));
    // This is the sum of `abc` in RFC 1321.
    assert_eq!(requests.lock().unwrap().iter().filter(|head| head.contains("content-md5: kafqmdzst7dwlj99kof/cg==")).count(), 5);
}

#[tokio::test]
async fn a_listing_may_have_the_namespace_of_amazon_or_google_or_none() {
    for namespace in [r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#, " xmlns='http://doc.s3.amazonaws.com/2006-03-01'", ""] {
        let content = "<Contents><Key>cluster/config</Key><Size>7</Size></Contents>";
        let (store, _) =
            server(vec![("200 OK", format!("<?xml version='1.0'?><ListBucketResult{namespace}>{content}</ListBucketResult>"))]).await;
        assert_eq!(store.list(RepositoryFile::FileConfig).await, Ok([(String::new(), 7)].into()), "{namespace}");
    }
}

#[tokio::test]
async fn errors_name_the_clock_the_region_or_the_style_of_the_address() {
    for (status, body, advice) in [
        ("403 Forbidden", error("AccessDenied", "Request has expired"), "correct the clocks"),
        ("301 Moved\r\nx-amz-bucket-region: eu-west-1", error("PermanentRedirect", ""), "--region eu-west-1"),
        ("403 Forbidden", error("SecondLevelDomainForbidden", "Please use virtual hosted style to access."), "{bucket}."),
    ] {
        let reason = server(vec![(status, body)]).await.0.get(&config(), None).await.unwrap_err();
        assert!(reason.contains(advice), "{reason}");
    }
}

#[test]
fn the_bucket_is_in_the_host_name_only_if_the_endpoint_asks_for_it() {
    let link = |endpoint| store_at(endpoint).read_link(&config()).unwrap();
    assert!(link("https://{bucket}.s3.example.com").starts_with("https://backups.s3.example.com/cluster/config?"));
    assert!(link("https://backups.example.com").starts_with("https://backups.example.com/backups/cluster/config?"));
}
