//! Tests of the running DNS server on loopback addresses.

use std::net::SocketAddr;
use std::time::Duration;

use super::*;
use crate::dns::frame;
use crate::dns::{ClientInfo, DnsServer, RESOLVER, Upstreams};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::Record;
use hickory_proto::rr::rdata::A;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;

/// A timeout that expires only if a test hangs.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
const HERE: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// A client that is attached only to an internal network.
const INTERNAL_CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const UNKNOWN_CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

async fn server(upstreams: Upstreams) -> DnsServer {
    server_for(Vec::new(), upstreams).await
}

/// Starts a server whose clients have their own upstream servers.
async fn server_for(own: Vec<SocketAddr>, upstreams: Upstreams) -> DnsServer {
    let items = Arc::new(view());
    let client = move |networks: &[NetworkId]| ClientInfo {
        networks: networks.to_vec(),
        view: Arc::clone(&items),
        servers: own.clone(),
        ..ClientInfo::default()
    };
    let lookup = move |requester| match requester {
        UNKNOWN_CLIENT => None,
        INTERNAL_CLIENT => Some(client(&[VAULT])),
        _ => Some(client(&[FRONT, BACK])),
    };
    // The free UDP port may be another test's TCP port.
    for _ in 0..20 {
        if let Ok(server) = DnsServer::serve(HERE, 0, lookup.clone(), upstreams.clone()).await {
            return server;
        }
    }
    panic!("no port is free for both protocols");
}

async fn ask_from(from: Ipv4Addr, server: SocketAddr, message: &Message) -> Message {
    let socket = UdpSocket::bind((from, 0)).await.unwrap();
    socket.connect(server).await.unwrap();
    socket.send(&message.to_vec().unwrap()).await.unwrap();
    let mut buffer = vec![0; 65_535];
    let length = timeout(TEST_TIMEOUT, socket.recv(&mut buffer)).await.expect("an answer").unwrap();
    Message::from_vec(&buffer[..length]).unwrap()
}

async fn ask(server: SocketAddr, message: &Message) -> Message {
    ask_from(HERE, server, message).await
}

async fn ask_stream(stream: &mut TcpStream, message: &Message) -> Message {
    frame::write(stream, &message.to_vec().unwrap()).await.unwrap();
    Message::from_vec(&timeout(TEST_TIMEOUT, frame::read(stream)).await.expect("an answer").unwrap()).unwrap()
}

/// Builds an upstream server's response with this code, and with an address if the code is NOERROR.
fn upstream_response(query: &[u8], code: ResponseCode) -> Message {
    let mut message = Message::from_vec(query).unwrap().into_response();
    message.metadata.response_code = code;
    if code == ResponseCode::NoError {
        let record = Record::from_rdata(message.queries[0].name.clone(), 60, RData::A(A::new(192, 0, 2, 80)));
        message.add_answer(record);
    }
    message
}

/// Finds a port that is free for both TCP and UDP.
async fn bind_both_protocols() -> (TcpListener, UdpSocket) {
    loop {
        let streams = TcpListener::bind((HERE, 0)).await.unwrap();
        if let Ok(datagrams) = UdpSocket::bind(streams.local_addr().unwrap()).await {
            return (streams, datagrams);
        }
    }
}

/// Starts a fake upstream server on both protocols. Over UDP it sends invalid responses before the
/// valid one.
async fn upstream(code: ResponseCode) -> SocketAddr {
    let (streams, datagrams) = bind_both_protocols().await;
    let address = datagrams.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = streams.accept().await {
            let query = frame::read(&mut stream).await.unwrap();
            frame::write(&mut stream, &upstream_response(&query, code).to_vec().unwrap()).await.unwrap();
        }
    });
    tokio::spawn(async move {
        let mut buffer = vec![0; 4096];
        while let Ok((length, from)) = datagrams.recv_from(&mut buffer).await {
            let right = upstream_response(&buffer[..length], code);
            let mut other_id = right.clone();
            other_id.metadata.id = right.metadata.id.wrapping_add(1);
            let mut other_question = right.clone();
            other_question.queries[0].set_name(Name::from_ascii("evil.example.").unwrap());
            let mut no_answer = right.clone();
            no_answer.metadata.message_type = MessageType::Query;
            for wrong in [other_id, other_question, no_answer] {
                let mut wrong = wrong;
                wrong.answers = vec![Record::from_rdata(Name::root(), 60, RData::A(A::new(6, 6, 6, 6)))];
                datagrams.send_to(&wrong.to_vec().unwrap(), from).await.unwrap();
            }
            datagrams.send_to(b"garbage", from).await.unwrap();
            datagrams.send_to(&right.to_vec().unwrap(), from).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn queries_are_answered_over_udp_and_tcp() {
    let server = server(Upstreams::fixed(Vec::new())).await;
    let message = query("many", RecordType::A, 9);
    let datagram = ask(server.address(), &message).await;
    assert!(datagram.metadata.truncation && !datagram.answers.is_empty());
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    for (name, expected) in [("many", 200), ("web", 1), ("tasks.web", 3)] {
        let whole = ask_stream(&mut stream, &query(name, RecordType::A, 9)).await;
        assert_eq!((whole.answers.len(), whole.metadata.truncation), (expected, false), "{name}");
    }
}

#[tokio::test]
async fn unknown_clients_are_refused() {
    let server = server(Upstreams::fixed(Vec::new())).await;
    let answer = ask_from(UNKNOWN_CLIENT, server.address(), &query("web", RecordType::A, 9)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::Refused);
}

#[tokio::test]
async fn a_container_with_custom_dns_servers_also_resolves_cluster_names() {
    let (own, hosts) = (upstream(ResponseCode::NoError).await, upstream(ResponseCode::NXDomain).await);
    let server = server_for(vec![own], Upstreams::fixed(vec![hosts])).await;
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    for (name, address) in [("web", "10.200.9.1"), ("example.org.", "192.0.2.80")] {
        let message = query(name, RecordType::A, 9);
        for answer in [ask(server.address(), &message).await, ask_stream(&mut stream, &message).await] {
            assert_eq!(answer_texts(&answer), [address], "{name}");
        }
    }
}

#[tokio::test]
async fn external_names_are_forwarded_and_only_a_matching_response_counts() {
    let server = server(Upstreams::fixed(vec![upstream(ResponseCode::NoError).await])).await;
    let message = query("Example.org.", RecordType::A, 4711);
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    for answer in [ask(server.address(), &message).await, ask_stream(&mut stream, &message).await] {
        assert_eq!((answer.metadata.id, answer_texts(&answer)), (4711, vec!["192.0.2.80".to_owned()]));
    }
    let inside = ask_from(INTERNAL_CLIENT, server.address(), &message).await;
    assert_eq!((inside.metadata.response_code, inside.answers.len()), (ResponseCode::NXDomain, 0));
}

#[tokio::test]
async fn the_next_resolver_is_tried_when_one_times_out_is_closed_or_refuses() {
    let silent = UdpSocket::bind((HERE, 0)).await.unwrap();
    let closed = UdpSocket::bind((HERE, 0)).await.unwrap().local_addr().unwrap();
    let (unwilling, good) = (upstream(ResponseCode::Refused).await, upstream(ResponseCode::NoError).await);
    let message = query("example.org", RecordType::A, 1);
    let through = server(Upstreams::fixed(vec![closed, unwilling, silent.local_addr().unwrap(), good])).await;
    assert_eq!(answer_texts(&ask(through.address(), &message).await), ["192.0.2.80"]);
    for (upstreams, expected) in [
        (vec![], ResponseCode::ServFail),
        (vec![closed], ResponseCode::ServFail),
        (vec![unwilling, closed], ResponseCode::Refused),
        (vec![upstream(ResponseCode::NXDomain).await, good], ResponseCode::NXDomain),
    ] {
        let server = server(Upstreams::fixed(upstreams)).await;
        let answer = ask(server.address(), &message).await;
        assert_eq!((answer.metadata.response_code, answer.queries.len()), (expected, 1));
    }
}

#[tokio::test]
async fn a_query_flood_from_one_container_does_not_block_other_containers() {
    let silent = UdpSocket::bind((HERE, 0)).await.unwrap();
    let server = server(Upstreams::fixed(vec![silent.local_addr().unwrap()])).await;
    let flood = UdpSocket::bind((HERE, 0)).await.unwrap();
    let bytes = query("example.org", RecordType::A, 1).to_vec().unwrap();
    for _ in 0..600 {
        flood.send_to(&bytes, server.address()).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(TcpStream::connect(server.address()).await.unwrap());
    }
    assert_eq!(answer_texts(&ask(server.address(), &query("web", RecordType::A, 1)).await), ["10.200.9.1"]);
    let other = tokio::net::TcpSocket::new_v4().unwrap();
    other.bind((INTERNAL_CLIENT, 0).into()).unwrap();
    let mut other = other.connect(server.address()).await.unwrap();
    assert_eq!(answer_texts(&ask_stream(&mut other, &query("safe", RecordType::A, 1)).await), ["10.202.9.1"]);
    // One client may have 64 queries waiting upstream for two seconds each. The rest were dropped.
    let mut asked = 0;
    let mut buffer = [0; 512];
    while silent.try_recv(&mut buffer).is_ok() {
        asked += 1;
    }
    assert!((1..=192).contains(&asked), "{asked} queries were forwarded");
}

#[tokio::test]
async fn garbage_does_not_stop_the_dns_server() {
    let server = server(Upstreams::fixed(Vec::new())).await;
    let socket = UdpSocket::bind((HERE, 0)).await.unwrap();
    for length in 0..200_usize {
        let garbage: Vec<u8> = (0..length).map(|_| rand::random()).collect();
        socket.send_to(&garbage, server.address()).await.unwrap();
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        frame::write(&mut stream, &garbage).await.unwrap();
    }
    let half = query("web", RecordType::A, 1).to_vec().unwrap();
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut stream, &half[..5]).await.unwrap();
    drop(stream);
    assert_eq!(answer_texts(&ask(server.address(), &query("web", RecordType::A, 1)).await), ["10.200.9.1"]);
}

#[tokio::test]
async fn a_dropped_dns_server_releases_its_port() {
    let first = server(Upstreams::fixed(Vec::new())).await;
    let address = first.address();
    let mut stream = TcpStream::connect(address).await.unwrap();
    ask_stream(&mut stream, &query("web", RecordType::A, 1)).await;
    drop(first);
    let ended = async {
        while UdpSocket::bind(address).await.is_err() || TcpListener::bind(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(TEST_TIMEOUT, ended).await.expect("the port is free");
    assert!(frame::read(&mut stream).await.is_err());
}

/// Runs in its own network namespace, because the address would otherwise remain on the host's
/// loopback interface.
#[test]
fn the_address_is_put_on_the_loopback_interface_for_the_host_only() {
    let run = || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let (connection, handle, _) = rtnetlink::new_connection().unwrap();
            tokio::spawn(connection);
            handle.link().set(rtnetlink::LinkUnspec::new_with_index(1).up().build()).execute().await.unwrap();
            let items = Arc::new(view());
            for _ in 0..2 {
                let items = Arc::clone(&items);
                let lookup = move |requester| {
                    (requester == RESOLVER).then(|| ClientInfo {
                        networks: vec![FRONT],
                        view: Arc::clone(&items),
                        servers: Vec::new(),
                        ..ClientInfo::default()
                    })
                };
                let server = DnsServer::serve(RESOLVER, 0, lookup, Upstreams::fixed(Vec::new())).await.unwrap();
                let answer = ask_from(RESOLVER, server.address(), &query("web", RecordType::A, 1)).await;
                assert_eq!(answer_texts(&answer), ["10.200.9.1"]);
            }
            let shown = tokio::process::Command::new("ip").args(["-o", "address", "show", "dev", "lo"]).output().await.unwrap();
            let shown = String::from_utf8(shown.stdout).unwrap();
            assert!(shown.contains("169.254.1.53/32 scope host"), "{shown}");
        });
    };
    std::thread::spawn(run).join().unwrap();
}
