//! Tests attaching to a container's main process.

use std::time::Duration;

use cluster_runtime::{Control, EmbeddedRuntime, Execution, Runtime, TerminalSize};
use cluster_types::{TaskId, TaskSpec};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::fixture::{Host, WAIT_TIMEOUT};

/// A client attached to a container.
struct Attached {
    execution: Execution,
    seen: Vec<u8>,
}

impl Attached {
    async fn to(host: &Host, task: TaskId) -> Self {
        Self { execution: host.runtime().attach(task).await.unwrap(), seen: Vec::new() }
    }

    async fn send_input(&mut self, keys: &str) {
        self.execution.input.write_all(keys.as_bytes()).await.unwrap();
    }

    /// Waits until the output contains `words`, and discards everything before them.
    async fn expect_output(&mut self, words: &str) {
        let reading = async {
            loop {
                let text = String::from_utf8_lossy(&self.seen).into_owned();
                if let Some((_, rest)) = text.split_once(words) {
                    self.seen = rest.as_bytes().to_vec();
                    return;
                }
                assert!(
                    self.execution.output.read_buf(&mut self.seen).await.unwrap() > 0,
                    "the output ended after {text:?} without {words:?}"
                );
            }
        };
        timeout(WAIT_TIMEOUT, reading).await.unwrap_or_else(|_| panic!("timed out waiting for {words:?}"));
    }
}

fn with_terminal(spec: &mut TaskSpec) {
    (spec.container.tty, spec.container.interactive) = (true, true);
}

#[tokio::test]
async fn a_terminal_is_shared_and_outlives_the_agent_and_the_monitor() {
    let mut host = Host::new().await;
    let script = "test -t 0 && test -c /dev/console && stty size; while read line; do echo \"<$line>\"; stty size; done";
    let web = host.start(script, |spec| {
        with_terminal(spec);
        spec.container.user = Some("shop".to_owned());
    });
    let web = web.await;
    host.wait_for_line(web, "24 80\r").await;
    let (mut one, mut other) = (Attached::to(&host, web).await, Attached::to(&host, web).await);
    (one.execution.control)(Control::Size(TerminalSize { rows: 33, columns: 99 }));
    // A size without rows or columns is ignored.
    (other.execution.control)(Control::Size(TerminalSize::default()));
    one.send_input("ho\n").await;
    one.expect_output("<ho>\r\n33 99").await;
    other.expect_output("<ho>\r\n33 99").await;
    drop(one);

    host.agent = None;
    host.agent = Some(EmbeddedRuntime::open(host.config.clone()).await.unwrap());
    let mut again = Attached::to(&host, web).await;
    again.send_input("again\n").await;
    again.expect_output("<again>").await;

    let monitor = host.monitor_pid(web);
    kill(Pid::from_raw(monitor), Signal::SIGKILL).unwrap();
    let replaced = async {
        while host.monitor_pid(web) == monitor {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(WAIT_TIMEOUT, replaced).await.expect("no new monitor was started");
    let mut last = Attached::to(&host, web).await;
    last.send_input("still here\n").await;
    last.expect_output("<still here>").await;
    // Ctrl-C, which the terminal turns into SIGINT.
    last.send_input("\x03").await;
    assert!(timeout(WAIT_TIMEOUT, last.execution.ended).await.unwrap().is_ok());
    host.runtime().remove(web).await.unwrap();
    host.assert_clean();
}

#[tokio::test]
async fn a_slow_client_does_not_block_the_container_and_clients_get_the_exit_code() {
    let host = Host::new().await;
    let script = "trap 'echo bye; exit 7' INT; read line; dd if=/dev/zero bs=1M count=8 2>/dev/null; echo; echo written; \
                  while :; do sleep 0.1; done";
    let web = host.start(script, |spec| spec.container.interactive = true).await;
    let (mut slow, mut quick) = (Attached::to(&host, web).await, Attached::to(&host, web).await);
    quick.send_input("go\n").await;
    host.wait_for_line(web, "written").await;
    (quick.execution.control)(Control::Signal("SIGINT".to_owned()));
    let (mut errors, mut rest) = (String::new(), Vec::new());
    let end = async { tokio::join!(slow.execution.errors.read_to_string(&mut errors), slow.execution.output.read_to_end(&mut rest)) };
    timeout(WAIT_TIMEOUT, end).await.expect("the streams end with the container").0.unwrap();
    assert!(
        errors.contains("bytes of output were dropped because they were not read in time") && rest.len() < 8 << 20,
        "{errors:?} {}",
        rest.len()
    );
    assert_eq!(timeout(WAIT_TIMEOUT, quick.execution.ended).await.unwrap().unwrap(), 7);
}
