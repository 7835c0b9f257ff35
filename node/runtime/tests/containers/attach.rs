//! Tests attaching to a container's main process.

use std::time::Duration;

use cluster_runtime::{Control, EmbeddedRuntime, Execution, Runtime, TerminalSize};
use cluster_types::{TaskId, TaskSpec};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::fixture::{Host, PATIENCE};

/// A client attached to a container.
struct Attached {
    execution: Execution,
    seen: Vec<u8>,
}

impl Attached {
    async fn to(host: &Host, task: TaskId) -> Self {
        Self { execution: host.runtime().attach(task).await.unwrap(), seen: Vec::new() }
    }

    async fn types(&mut self, keys: &str) {
        self.execution.input.write_all(keys.as_bytes()).await.unwrap();
    }

    /// Waits until the output contains `words`, and discards everything before them.
    async fn sees(&mut self, words: &str) {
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
        timeout(PATIENCE, reading).await.unwrap_or_else(|_| panic!("timed out waiting for {words:?}"));
    }
}

fn with_terminal(spec: &mut TaskSpec) {
    (spec.container.tty, spec.container.interactive) = (true, true);
}

#[tokio::test]
async fn a_terminal_is_shared_and_outlives_the_agent_and_the_keeper() {
    let mut host = Host::new().await;
    let script = "test -t 0 && test -c /dev/console && stty size; while read line; do echo \"<$line>\"; stty size; done";
    let web = host.start(script, |spec| {
        with_terminal(spec);
        spec.container.user = Some("shop".to_owned());
    });
    let web = web.await;
    host.line(web, "24 80\r").await;
    let (mut one, mut other) = (Attached::to(&host, web).await, Attached::to(&host, web).await);
    (one.execution.control)(Control::Size(TerminalSize { rows: 33, columns: 99 }));
    // A size without rows or columns is ignored.
    (other.execution.control)(Control::Size(TerminalSize::default()));
    one.types("ho\n").await;
    one.sees("<ho>\r\n33 99").await;
    other.sees("<ho>\r\n33 99").await;
    drop(one);

    host.agent = None;
    host.agent = Some(EmbeddedRuntime::open(host.config.clone()).await.unwrap());
    let mut again = Attached::to(&host, web).await;
    again.types("again\n").await;
    again.sees("<again>").await;

    let keeper = host.keeper(web);
    kill(Pid::from_raw(keeper), Signal::SIGKILL).unwrap();
    let replaced = async {
        while host.keeper(web) == keeper {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, replaced).await.expect("no new monitor was started");
    let mut last = Attached::to(&host, web).await;
    last.types("still here\n").await;
    last.sees("<still here>").await;
    // Ctrl-C, which the terminal turns into SIGINT.
    last.types("\x03").await;
    assert!(timeout(PATIENCE, last.execution.ended).await.unwrap().is_ok());
    host.runtime().remove(web).await.unwrap();
    host.assert_clean();
}

#[tokio::test]
async fn nobody_holds_the_container_up_and_each_hears_how_it_ends() {
    let host = Host::new().await;
    let script = "trap 'echo bye; exit 7' INT; read line; dd if=/dev/zero bs=1M count=8 2>/dev/null; echo; echo written; \
                  while :; do sleep 0.1; done";
    let web = host.start(script, |spec| spec.container.interactive = true).await;
    let (mut slow, mut quick) = (Attached::to(&host, web).await, Attached::to(&host, web).await);
    quick.types("go\n").await;
    host.line(web, "written").await;
    (quick.execution.control)(Control::Signal("SIGINT".to_owned()));
    let (mut errors, mut rest) = (String::new(), Vec::new());
    let end = async { tokio::join!(slow.execution.errors.read_to_string(&mut errors), slow.execution.output.read_to_end(&mut rest)) };
    timeout(PATIENCE, end).await.expect("the streams end with the container").0.unwrap();
    assert!(
        errors.contains("bytes of output were dropped because they were not read in time") && rest.len() < 8 << 20,
        "{errors:?} {}",
        rest.len()
    );
    assert_eq!(timeout(PATIENCE, quick.execution.ended).await.unwrap().unwrap(), 7);
}
