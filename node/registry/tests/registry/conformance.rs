//! The cases of the OCI distribution conformance suite, ported so that they run without Go: all
//! upload and download modes, all manifest kinds, lists, referrers and deletes, with both digest
//! algorithms.

use cluster_registry::{Algorithm, Digest};
use http::Method;
use serde_json::{Value, json};

use crate::server::{INDEX, MANIFEST, Server, TestResponse, descriptor, image};

const UPLOADS: &str = "/v2/team/app/blobs/uploads/";
const ARTIFACT: &str = "application/vnd.example.thing";

/// Returns content that depends on `seed`.
fn content(seed: u8, length: usize) -> Vec<u8> {
    (0..length).map(|at| u8::try_from(at % 251).unwrap() ^ seed).collect()
}

/// How a blob is uploaded.
#[derive(Debug, Clone, Copy)]
enum UploadMode {
    /// All data is in the initial POST.
    Post,
    /// All data is in the final PUT.
    Put,
    /// One PATCH without a content length.
    Stream,
    /// Several chunks, followed by an empty PUT.
    Chunked,
    /// Several chunks, the last of which is in the final PUT.
    ChunkedWithFinalData,
}

impl UploadMode {
    const ALL: [Self; 5] = [Self::Post, Self::Put, Self::Stream, Self::Chunked, Self::ChunkedWithFinalData];

    /// Uploads content under this digest and returns the last response.
    async fn send(self, server: &Server, digest: &Digest, bytes: &[u8]) -> TestResponse {
        let post = |path: String, body: Vec<u8>| async move { server.send(Method::POST, &path, &[], body).await };
        if let Self::Post = self {
            return post(format!("{UPLOADS}?digest={digest}"), bytes.to_vec()).await;
        }
        let begun = post(UPLOADS.to_owned(), Vec::new()).await;
        assert_eq!(begun.status, 202, "{begun:?}");
        let mut location = begun.location().to_owned();
        let mut rest = bytes;
        let pieces: Vec<&[u8]> = bytes.chunks(1000).collect();
        match self {
            Self::Post | Self::Put => {}
            Self::Stream => {
                let stream = futures::stream::iter([Ok::<_, String>(bytes.to_vec())]);
                let added = server.send(Method::PATCH, &location, &[], reqwest::Body::wrap_stream(stream)).await;
                assert_eq!((added.status.as_u16(), added.header("range")), (202, format!("0-{}", bytes.len().max(1) - 1).as_str()));
                rest = &[];
            }
            Self::Chunked | Self::ChunkedWithFinalData => {
                let kept = usize::from(matches!(self, Self::ChunkedWithFinalData));
                for (number, piece) in pieces[..pieces.len() - kept].iter().enumerate() {
                    let added = send_chunk(server, Method::PATCH, &location, number * 1000, piece).await;
                    assert_eq!(added.status, 202, "{added:?}");
                    added.location().clone_into(&mut location);
                }
                rest = if kept == 1 { pieces.last().unwrap() } else { &[] };
            }
        }
        let end = format!("{location}?digest={digest}");
        if rest.is_empty() {
            server.send(Method::PUT, &end, &[], "").await
        } else {
            send_chunk(server, Method::PUT, &end, bytes.len() - rest.len(), rest).await
        }
    }
}

async fn send_chunk(server: &Server, method: Method, path: &str, from: usize, piece: &[u8]) -> TestResponse {
    let range = format!("{from}-{}", from + piece.len() - 1);
    server.send(method, path, &[("content-range", &range), ("content-type", "application/octet-stream")], piece.to_vec()).await
}

#[tokio::test]
async fn a_blob_can_be_uploaded_in_every_mode_and_then_read_and_deleted() {
    let server = Server::start().await;
    for algorithm in Algorithm::ALL {
        for (seed, way) in (0..).zip(UploadMode::ALL) {
            let bytes = content(seed, 2500);
            let digest = Digest::of(algorithm, &bytes);
            let path = format!("/v2/team/app/blobs/{digest}");
            assert_eq!(server.get(&path).await.status_and_code(), (404, "BLOB_UNKNOWN".to_owned()));
            let sent = way.send(&server, &digest, &bytes).await;
            assert_eq!((sent.status.as_u16(), sent.location(), sent.digest()), (201, path.as_str(), digest.clone()), "{way:?}");
            let head = server.head(&path).await;
            assert_eq!((head.status.as_u16(), head.header("content-length"), head.digest()), (200, "2500", digest));
            assert_eq!(server.get(&path).await.body, bytes);
            assert_eq!(server.delete(&path).await.status, 202);
            assert_eq!(server.head(&path).await.status, 404, "the blob is deleted immediately");
            assert_eq!(server.delete(&path).await.status, 404);
        }
    }
}

#[tokio::test]
async fn an_empty_blob_is_a_blob() {
    let server = Server::start().await;
    for algorithm in Algorithm::ALL {
        for way in [UploadMode::Post, UploadMode::Put, UploadMode::Stream] {
            let digest = Digest::of(algorithm, b"");
            assert_eq!(way.send(&server, &digest, b"").await.status, 201, "{way:?}");
            let got = server.get(&format!("/v2/team/app/blobs/{digest}")).await;
            assert_eq!((got.status.as_u16(), got.header("content-length"), got.body.len()), (200, "0", 0));
        }
    }
}

#[tokio::test]
async fn a_wrong_digest_is_rejected_in_every_upload_mode() {
    let server = Server::start().await;
    for algorithm in Algorithm::ALL {
        let digest = Digest::of(algorithm, b"something else");
        for way in UploadMode::ALL {
            assert_eq!(
                way.send(&server, &digest, &content(9, 2500)).await.status_and_code(),
                (400, "DIGEST_INVALID".to_owned()),
                "{way:?}"
            );
            assert_eq!(server.head(&format!("/v2/team/app/blobs/{digest}")).await.status, 404);
        }
    }
    assert!(server.blob_store.list_blobs().await.unwrap().is_empty());
}

#[tokio::test]
async fn an_out_of_order_chunk_is_rejected_and_the_upload_continues() {
    let server = Server::start().await;
    let bytes = content(1, 3000);
    let begun = server.send(Method::POST, UPLOADS, &[], "").await;
    let location = begun.location();
    for (at, piece) in bytes.chunks(1000).enumerate() {
        for wrong in [(at + 1) * 1000, at * 1000 + 1] {
            for method in [Method::PATCH, Method::PUT] {
                let path = if method == Method::PUT {
                    format!("{location}?digest={}", Digest::of(Algorithm::Sha256, &bytes))
                } else {
                    location.to_owned()
                };
                let refused = send_chunk(&server, method, &path, wrong, piece).await;
                assert_eq!((refused.status_and_code(), refused.location()), ((416, "BLOB_UPLOAD_INVALID".to_owned()), location));
            }
        }
        let known = server.get(location).await;
        let last = (at * 1000).max(1) - 1;
        assert_eq!((known.status.as_u16(), known.header("range"), known.location()), (204, format!("0-{last}").as_str(), location));
        assert_eq!(send_chunk(&server, Method::PATCH, location, at * 1000, piece).await.status, 202);
    }
    let end = format!("{location}?digest={}", Digest::of(Algorithm::Sha256, &bytes));
    assert_eq!(server.send(Method::PUT, &end, &[], "").await.status, 201);
}

#[tokio::test]
async fn an_upload_can_be_cancelled() {
    let server = Server::start().await;
    let begun = server.send(Method::POST, UPLOADS, &[], "").await;
    assert_eq!(server.send(Method::PATCH, begun.location(), &[], "half").await.status, 202);
    assert_eq!(server.delete(begun.location()).await.status, 204);
    assert_eq!(server.get(begun.location()).await.status_and_code(), (404, "BLOB_UPLOAD_UNKNOWN".to_owned()));
    assert_eq!(server.send(Method::PATCH, begun.location(), &[], "more").await.status, 404);
}

#[tokio::test]
async fn a_blob_is_mounted_from_a_repository_that_has_it() {
    let server = Server::start().await;
    let digest = server.push("team/base", b"shared").await;
    for (from, status) in [("&from=team/base", 201), ("", 201), ("&from=team/none", 202)] {
        let mounted = server.send(Method::POST, &format!("{UPLOADS}?mount={digest}{from}"), &[], "").await;
        assert_eq!(mounted.status, status, "{from}");
        let path = format!("/v2/team/app/blobs/{digest}");
        assert_eq!(server.get(&path).await.status.as_u16(), if status == 201 { 200 } else { 404 }, "{from}");
        assert_eq!(server.delete(&path).await.status.as_u16(), if status == 201 { 202 } else { 404 });
    }
    assert_eq!(server.get(&format!("/v2/team/base/blobs/{digest}")).await.body, b"shared");
    let missing = Digest::of(Algorithm::Sha256, b"never sent");
    let begun = server.send(Method::POST, &format!("{UPLOADS}?mount={missing}&from=team/base"), &[], "").await;
    let sent = server.send(Method::PUT, &format!("{}?digest={missing}", begun.location()), &[], "never sent").await;
    assert_eq!((begun.status.as_u16(), sent.status.as_u16()), (202, 201), "the client falls back to uploading");
}

#[tokio::test]
async fn range_requests_return_the_requested_part_of_a_blob() {
    let server = Server::start().await;
    let bytes = content(3, 2048);
    let path = format!("/v2/team/app/blobs/{}", server.push("team/app", &bytes).await);
    for (asked, first, last) in [("500-1499", 500, 1499), ("500-", 500, 2047), ("-500", 1548, 2047), ("2000-5000", 2000, 2047)] {
        let part = server.send(Method::GET, &path, &[("range", &format!("bytes={asked}"))], "").await;
        assert_eq!((part.status.as_u16(), part.header("content-range")), (206, format!("bytes {first}-{last}/2048").as_str()));
        assert_eq!((part.header("content-length"), &part.body[..]), ((last - first + 1).to_string().as_str(), &bytes[first..=last]));
    }
    for asked in ["500-0", "5000-10000"] {
        let none = server.send(Method::GET, &path, &[("range", &format!("bytes={asked}"))], "").await;
        assert_eq!((none.status.as_u16(), none.header("content-range")), (416, "bytes */2048"));
    }
}

/// Pushes a manifest and checks that it is served unchanged under each of its references.
async fn check_manifest(server: &Server, tag: &str, algorithm: Algorithm, manifest: &Value) -> Digest {
    // Use unusual formatting that reserialization would not preserve.
    let text = format!(" {manifest:#}\n ");
    let digest = Digest::of(algorithm, text.as_bytes());
    let media_type = manifest["mediaType"].as_str().unwrap();
    let by_tag = if algorithm == Algorithm::Sha256 { vec![tag.to_owned()] } else { Vec::new() };
    for reference in [digest.to_string()].into_iter().chain(by_tag) {
        let path = format!("/v2/team/app/manifests/{reference}");
        assert_eq!(server.get(&path).await.status_and_code(), (404, "MANIFEST_UNKNOWN".to_owned()));
        let pushed = server.send(Method::PUT, &path, &[("content-type", media_type)], text.clone()).await;
        assert_eq!((pushed.status.as_u16(), pushed.digest()), (201, digest.clone()), "{}", String::from_utf8_lossy(&pushed.body));
        assert_eq!(pushed.header("oci-subject"), manifest["subject"]["digest"].as_str().unwrap_or_default());
        for path in [&path, pushed.location()] {
            let head = server.head(path).await;
            assert_eq!((head.status.as_u16(), head.header("content-length")), (200, text.len().to_string().as_str()));
            let got = server.get(path).await;
            assert_eq!((got.digest(), got.header("content-type"), got.body == text.as_bytes()), (digest.clone(), media_type, true));
        }
    }
    digest
}

#[tokio::test]
async fn manifests_of_every_kind_are_kept_byte_for_byte() {
    let server = Server::start().await;
    let (config, layer) = (server.push("team/app", b"{}").await, server.push("team/app", b"layer").await);
    let plain = image(&descriptor(&config, 2), &[(&layer, 5)]);
    let with = |name: &str, value: Value| {
        let mut manifest = plain.clone();
        manifest[name] = value;
        manifest
    };
    let elsewhere = json!({ "mediaType": "application/vnd.oci.image.layer.nondistributable.v1.tar", "size": 123_456,
        "digest": Digest::of(Algorithm::Sha256, b"not ours").to_string(), "urls": ["https://store.example.com/layer"] });
    let annotations: Value =
        (0..390).map(|at| (format!("large-{at}"), Value::from("A".repeat(10_000)))).collect::<serde_json::Map<_, _>>().into();
    let missing = descriptor(&Digest::of(Algorithm::Sha256, b"no such subject"), 123);
    let kinds = [
        ("image", plain.clone()),
        ("no-layers", with("layers", json!([]))),
        ("null-layers", with("layers", Value::Null)),
        ("artifact", with("artifactType", ARTIFACT.into())),
        ("custom", with("org.example.custom", "more".into())),
        ("large", with("annotations", annotations)),
        ("elsewhere", with("layers", json!([elsewhere, descriptor(&layer, 5)]))),
        ("missing-subject", with("subject", missing)),
    ];
    for algorithm in Algorithm::ALL {
        let mut all = Vec::new();
        for (tag, manifest) in &kinds {
            let digest = check_manifest(&server, tag, algorithm, manifest).await;
            all.push(json!({ "mediaType": MANIFEST, "digest": digest.to_string(), "size": format!(" {manifest:#}\n ").len() }));
        }
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": all });
        let inner = check_manifest(&server, "index", algorithm, &index).await;
        let inner = json!({ "mediaType": INDEX, "digest": inner.to_string(), "size": format!(" {index:#}\n ").len() });
        check_manifest(&server, "nested", algorithm, &json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [inner] })).await;
        check_manifest(&server, "empty", algorithm, &json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [] })).await;
    }
}

#[tokio::test]
async fn a_manifest_is_refused_when_its_parts_are_missing_or_its_digest_is_wrong() {
    let server = Server::start().await;
    let config = descriptor(&server.push("team/app", b"{}").await, 2);
    let missing = Digest::of(Algorithm::Sha256, b"missing");
    let broken = image(&config, &[(&missing, 7)]);
    let refused = server.put("team/app", "v1", MANIFEST, &broken).await;
    assert_eq!(refused.status_and_code(), (400, "MANIFEST_BLOB_UNKNOWN".to_owned()));
    assert!(refused.json()["errors"][0]["message"].as_str().unwrap().contains(&missing.to_string()));
    let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [descriptor(&missing, 7)] });
    assert_eq!(server.put("team/app", "v1", INDEX, &index).await.status_and_code(), (400, "MANIFEST_BLOB_UNKNOWN".to_owned()));
    let whole = image(&config, &[]);
    for reference in [missing.to_string().as_str(), "sha256:baddigeststring"] {
        assert_eq!(server.put("team/app", reference, MANIFEST, &whole).await.status_and_code(), (400, "DIGEST_INVALID".to_owned()));
    }
    assert_eq!(server.get("/v2/team/app/manifests/sha256:baddigeststring").await.status, 400);
    assert_eq!(server.get("/v2/team/app/tags/list").await.status_and_code(), (404, "NAME_UNKNOWN".to_owned()));
}

#[tokio::test]
async fn a_push_by_digest_can_name_tags() {
    let server = Server::start().await;
    let manifest = image(&descriptor(&server.push("team/app", b"{}").await, 2), &[]);
    for algorithm in Algorithm::ALL {
        let digest = Digest::of(algorithm, manifest.to_string().as_bytes());
        let pushed = server.put("team/app", &format!("{digest}?tag=one&tag=two"), MANIFEST, &manifest).await;
        let tags: Vec<_> = pushed.headers.get_all("oci-tag").iter().map(|tag| tag.to_str().unwrap()).collect();
        assert_eq!((pushed.status.as_u16(), tags), (201, vec!["one", "two"]));
        assert_eq!(server.head("/v2/team/app/manifests/two").await.digest(), digest);
    }
}

#[tokio::test]
async fn tags_and_repositories_are_listed_in_pages() {
    let server = Server::start().await;
    for tag in ["b", "a", "c", "B"] {
        server.push_image("team/app", tag, b"layer").await;
    }
    server.push_image("other", "x", b"layer").await;
    let tags = async |query: &str| {
        let page = server.get(&format!("/v2/team/app/tags/list{query}")).await;
        (page.json()["tags"].clone(), page.header("link").to_owned())
    };
    assert_eq!(tags("").await, (json!(["B", "a", "b", "c"]), String::new()));
    assert_eq!(tags("?last=a").await, (json!(["b", "c"]), String::new()));
    assert_eq!(tags("?n=0").await, (json!([]), String::new()));
    assert_eq!(tags("?n=4").await.1, "");
    assert_eq!(tags("?n=2").await, (json!(["B", "a"]), "</v2/team/app/tags/list?n=2&last=a>; rel=\"next\"".to_owned()));
    assert_eq!(tags("?n=2&last=a").await, (json!(["b", "c"]), String::new()));
    assert_eq!(server.get("/v2/team/app/tags/list?n=x").await.status, 400);
    let first = server.get("/v2/_catalog?n=1").await;
    assert_eq!((first.json(), first.header("link")), (json!({ "repositories": ["other"] }), "</v2/_catalog?n=1&last=other>; rel=\"next\""));
    assert_eq!(server.get("/v2/_catalog?n=1&last=other").await.json(), json!({ "repositories": ["team/app"] }));
}

#[tokio::test]
async fn the_referrers_of_a_manifest_are_listed() {
    let server = Server::start().await;
    let subject = server.push_image("team/app", "v1", b"layer").await;
    let path = format!("/v2/team/app/referrers/{subject}");
    let index = |manifests: Value| json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests });
    let none = server.get(&path).await;
    assert_eq!((none.status.as_u16(), none.header("content-type"), none.json()), (200, INDEX, index(json!([]))));
    assert_eq!(server.get(&path.replace("team/app", "no/such")).await.json(), index(json!([])));
    let config = descriptor(&server.push("team/app", b"{}").await, 2);
    let mut all = Vec::new();
    for (kind, media_type) in [(Some(ARTIFACT), MANIFEST), (None, MANIFEST), (Some(ARTIFACT), INDEX)] {
        let mut manifest = if media_type == INDEX { index(json!([])) } else { image(&config, &[]) };
        manifest["subject"] = descriptor(&subject, 1);
        manifest["annotations"] = json!({ "org.example.note": "signed" });
        if let Some(kind) = kind {
            manifest["artifactType"] = kind.into();
        }
        let pushed = server
            .put("team/app", &Digest::of(Algorithm::Sha256, manifest.to_string().as_bytes()).to_string(), media_type, &manifest)
            .await;
        assert_eq!((pushed.status.as_u16(), pushed.header("oci-subject")), (201, subject.to_string().as_str()));
        all.push(json!({ "mediaType": media_type, "digest": pushed.digest().to_string(), "size": manifest.to_string().len(),
            "artifactType": kind.unwrap_or("application/vnd.oci.image.config.v1+json"), "annotations": { "org.example.note": "signed" } }));
    }
    all.sort_by_key(|referrer| referrer["digest"].to_string());
    assert_eq!(server.get(&path).await.json(), index(json!(all)));
    let filtered = server.get(&format!("{path}?artifactType={ARTIFACT}")).await;
    all.retain(|referrer| referrer["artifactType"] == ARTIFACT);
    assert_eq!((filtered.json(), filtered.header("oci-filters-applied")), (index(json!(all)), "artifactType"));
}

#[tokio::test]
async fn deleting_a_tag_keeps_the_manifest_and_deleting_a_manifest_removes_its_tags() {
    let server = Server::start().await;
    let digest = server.push_image("team/app", "v1", b"layer").await;
    assert_eq!(server.push_image("team/app", "v2", b"layer").await, digest);
    let path = |reference: &str| format!("/v2/team/app/manifests/{reference}");
    assert_eq!(server.delete(&path("v1")).await.status, 202);
    assert_eq!(server.delete(&path("v1")).await.status_and_code(), (404, "MANIFEST_UNKNOWN".to_owned()));
    assert_eq!(server.get(&path("v2")).await.status, 200);
    let layer = format!("/v2/team/app/blobs/{}", Digest::of(Algorithm::Sha256, b"layer"));
    assert_eq!(server.delete(&layer).await.status_and_code(), (405, "UNSUPPORTED".to_owned()), "a manifest references the blob");
    assert_eq!(server.delete(&path(&digest.to_string())).await.status, 202);
    for reference in ["v2", &digest.to_string()] {
        assert_eq!(server.get(&path(reference)).await.status, 404);
    }
    assert_eq!(server.delete(&layer).await.status, 202);
}

#[tokio::test]
async fn pushing_an_existing_manifest_leases_its_blobs() {
    let server = Server::start().await;
    let digest = server.push_image("team/app", "v1", b"layer").await;
    let manifest = server.get("/v2/team/app/manifests/v1").await.json();
    server.advance_minutes(120).await;
    // Simulate a concurrent delete by another client, after which the push completes.
    assert_eq!(server.put("team/app", "v2", MANIFEST, &manifest).await.status, 201);
    assert_eq!(server.delete(&format!("/v2/team/app/manifests/{digest}")).await.status, 202);
    server.advance_minutes(30).await;
    assert_eq!(server.put("team/app", "v2", MANIFEST, &manifest).await.status, 201);
    assert_eq!(server.get(&format!("/v2/team/app/blobs/{}", Digest::of(Algorithm::Sha256, b"layer"))).await.body, b"layer");
}
