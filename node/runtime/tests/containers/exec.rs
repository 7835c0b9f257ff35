//! Tests exec, file copies and port connections in running containers.

use std::time::Duration;

use cluster_archive::{CopyOperation, CopySource, unpack};
use cluster_runtime::{Control, Exec, Execution, Runtime, RuntimeError, TerminalSize};
use cluster_types::TaskId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::fixture::{Host, WAIT_TIMEOUT};

/// A command's stdout, stderr and exit code.
type ExecOutput = (String, String, Result<i32, RuntimeError>);

fn shell(script: &str) -> Exec {
    Exec { command: ["sh", "-c", script].map(str::to_owned).to_vec(), ..Exec::default() }
}

async fn collect_output(execution: Execution) -> ExecOutput {
    let Execution { input, mut output, mut errors, ended, .. } = execution;
    drop(input);
    let (mut out, mut err) = (Vec::new(), Vec::new());
    // Reading a terminal fails after its process has exited, so ignore read errors.
    let all = async { tokio::join!(output.read_to_end(&mut out), errors.read_to_end(&mut err), ended).2 };
    let code = timeout(WAIT_TIMEOUT, all).await.expect("the command did not exit");
    (String::from_utf8_lossy(&out).into_owned(), String::from_utf8_lossy(&err).into_owned(), code)
}

async fn run(host: &Host, task: TaskId, exec: Exec) -> (String, String, i32) {
    let (out, err, code) = collect_output(host.runtime().exec(task, exec).await.unwrap()).await;
    (out, err, code.unwrap())
}

#[tokio::test]
async fn exec_inherits_the_container_settings_unless_overridden() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |spec| spec.container.env.push("A=1".to_owned())).await;
    let words = "echo $A $B $(id -u):$(id -g) $(pwd) $(hostname); echo oops >&2; exit 7";
    let (out, err, code) = run(&host, web, shell(words)).await;
    assert!(out.starts_with("1 0:0 / "), "{out}");
    assert_eq!((err.as_str(), code), ("oops\n", 7));
    let env = vec!["A=2".to_owned(), "B=3".to_owned()];
    let asked = Exec { env, user: Some("shop".to_owned()), dir: Some("/tmp".to_owned()), ..shell(words) };
    assert!(run(&host, web, asked).await.0.starts_with("2 3 1000:1001 /tmp "));
    let (_, why, code) = run(&host, web, Exec { command: vec!["nothing".to_owned()], ..Exec::default() }).await;
    assert_eq!((why.as_str(), code), ("exec: \"nothing\": executable file not found in $PATH", 127));
    assert_eq!(run(&host, web, Exec { command: vec!["/etc/passwd".to_owned()], ..Exec::default() }).await.2, 126);
    assert_eq!(run(&host, web, shell("kill -KILL $$")).await.2, 137);
}

#[tokio::test]
async fn a_megabyte_round_trips_through_exec_stdin_and_stdout() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |_| {}).await;
    let Execution { mut input, mut output, ended, .. } = host.runtime().exec(web, shell("cat")).await.unwrap();
    let sent: Vec<u8> = (0..1_000_000_u32).map(|number| number.to_le_bytes()[0] ^ number.to_le_bytes()[1]).collect();
    let (copy, mut back) = (sent.clone(), Vec::new());
    let write = async move { input.write_all(&copy).await.unwrap() };
    let (_, read, code) = timeout(WAIT_TIMEOUT, async { tokio::join!(write, output.read_to_end(&mut back), ended) }).await.unwrap();
    assert_eq!((read.unwrap(), code.unwrap()), (sent.len(), 0));
    assert!(back == sent);
}

#[tokio::test]
async fn an_exec_terminal_has_a_pts_device_and_a_size_and_delivers_signals() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |_| {}).await;
    let terminal = Some(TerminalSize { rows: 33, columns: 111 });
    let shown = "test -t 0 && ls -l /proc/self/fd/0 | grep -o '/dev/pts/.*'; echo $TERM; stty size";
    let asked = Exec { terminal, user: Some("shop".to_owned()), ..shell(shown) };
    let (out, ..) = run(&host, web, asked).await;
    assert!(out.contains("/dev/pts/0\r\nxterm\r\n33 111"), "{out:?}");
    let script = "trap 'stty size; exit 9' INT; echo ready; while :; do sleep 1; done";
    let Execution { mut input, mut output, control, ended, .. } =
        host.runtime().exec(web, Exec { terminal, ..shell(script) }).await.unwrap();
    let mut seen = Vec::new();
    let mut chunk = [0; 256];
    while !String::from_utf8_lossy(&seen).contains("ready") {
        let count = timeout(WAIT_TIMEOUT, output.read(&mut chunk)).await.unwrap().unwrap();
        seen.extend_from_slice(&chunk[..count]);
    }
    control(Control::Size(TerminalSize { rows: 10, columns: 20 }));
    // Ctrl-C, which the terminal turns into SIGINT.
    input.write_all(&[3]).await.unwrap();
    let rest = async { tokio::join!(output.read_to_end(&mut seen), ended).1 };
    assert_eq!(timeout(WAIT_TIMEOUT, rest).await.unwrap().unwrap(), 9);
    assert!(String::from_utf8_lossy(&seen).contains("10 20"), "{:?}", String::from_utf8_lossy(&seen));
}

#[tokio::test]
async fn a_disconnect_kills_the_command_unless_it_is_detached() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |_| {}).await;
    let before = host.processes_in_groups();
    let Execution { mut output, ended, .. } = host.runtime().exec(web, shell("sleep 777 & echo up; sleep 778")).await.unwrap();
    output.read_exact(&mut [0; 3]).await.unwrap();
    drop(ended);
    let gone = async {
        while host.processes(web, "sleep 77").await > 0 || host.processes_in_groups() > before {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(WAIT_TIMEOUT, gone).await.expect("the command outlived its client");
    let detached = Exec { detached: true, ..shell("echo heard by nobody; exec sleep 779") };
    assert_eq!(run(&host, web, detached).await.2, 0);
    assert_eq!(host.processes(web, "sleep 779").await, 1);
}

#[tokio::test]
async fn exec_ends_with_its_container_and_fails_in_a_removed_one() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |_| {}).await;
    let execution = host.runtime().exec(web, shell("sleep 1000")).await.unwrap();
    host.runtime().remove(web).await.unwrap();
    let (.., code) = collect_output(execution).await;
    assert!(matches!(code, Ok(137) | Err(_)), "{code:?}");
    let missing = host.runtime().exec(web, shell("true")).await;
    assert!(matches!(missing, Err(RuntimeError::Missing(_))), "{missing:?}");
}

#[tokio::test]
async fn files_are_copied_in_and_out_and_symlinks_resolve_inside_the_container() {
    let host = Host::new().await;
    let script = "mkdir -p /data/logs /run/logs; ln -s /run/logs /logs; ln -s / /data/up; echo mine >/data/logs/one; echo ready";
    let web = host.start(&format!("{script}; exec sleep 1000"), |_| {}).await;
    host.wait_for_line(web, "ready").await;
    let out = |path: &str| CopyOperation::Out { path: path.into(), name: ".".into(), follow: false };
    let into = |path: &str| CopyOperation::In { path: path.into(), source: Some(CopySource { name: "new".into(), contents: false }) };
    let mut tar = Vec::new();
    let Execution { mut output, ended, .. } = host.runtime().copy(web, out("/data")).await.unwrap();
    let (read, code) = tokio::join!(output.read_to_end(&mut tar), ended);
    assert_eq!((read.unwrap() > 0, code.unwrap()), (true, 0));
    let here = tempfile::tempdir().unwrap();
    unpack(tar.as_slice(), &here.path().join("data"), &CopySource { name: "data".into(), contents: false }).unwrap();
    assert_eq!(std::fs::read_to_string(here.path().join("data/logs/one")).unwrap(), "mine\n");
    // `/data/up` is the container's root, not the host's.
    for copy in [into("/data/up/tmp"), CopyOperation::In { path: "/".into(), source: None }] {
        let Execution { mut input, mut errors, ended, .. } = host.runtime().copy(web, copy).await.unwrap();
        input.write_all(&tar).await.unwrap();
        drop(input);
        let mut complaints = String::new();
        let (_, code) = tokio::join!(errors.read_to_string(&mut complaints), ended);
        assert_eq!((complaints.as_str(), code.unwrap()), ("", 0));
    }
    assert_eq!(run(&host, web, shell("cat /tmp/new/logs/one /run/logs/one")).await.0, "mine\nmine\n");
    let (_, why, code) = collect_output(host.runtime().copy(web, out("/nowhere")).await.unwrap()).await;
    assert_eq!((why.as_str(), code.unwrap()), ("/nowhere: No such file or directory (os error 2)\n", 1));
}

#[tokio::test]
async fn repeated_execs_do_not_leak_file_descriptors() {
    let host = Host::new().await;
    let web = host.start("sleep 1000", |_| {}).await;
    let open = || std::fs::read_dir("/proc/self/fd").unwrap().count();
    let mut counts = Vec::new();
    for terminal in [None, Some(TerminalSize::default())].repeat(20) {
        assert_eq!(run(&host, web, Exec { terminal, ..shell("echo") }).await.2, 0);
        counts.push(open());
    }
    // Some descriptors are closed asynchronously.
    assert!(counts[39] < counts[0] + 20, "{counts:?}");
}

#[tokio::test]
async fn connect_reaches_a_port_on_the_containers_loopback_interface() {
    let host = Host::new().await;
    let web = host.start("mkdir /www; echo hello >/www/index.html; exec httpd -f -p 127.0.0.1:8080 -h /www", |_| {}).await;
    let answers = async {
        loop {
            match host.runtime().connect(web, 8080).await {
                Ok(stream) => return stream,
                // The server is not listening yet.
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    let mut stream = timeout(WAIT_TIMEOUT, answers).await.expect("the server never accepted a connection");
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("hello\n"), "{answer}");
    let refused = host.runtime().connect(web, 9).await.unwrap_err().to_string();
    assert_eq!(refused, "cannot connect to port 9 in the container: Connection refused (os error 111)");
}
