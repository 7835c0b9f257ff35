//! Commands in fake containers: `cat` echoes its input, `exit N` exits with code N, `sleep` never
//! exits, and any other command prints its own arguments.

use futures::FutureExt as _;
use tokio::io::{AsyncWriteExt as _, duplex, empty, sink};

use cluster_runtime::{Exec, Execution, RuntimeError};

/// The capacity of each stream.
const BUFFER_BYTES: usize = 64 << 10;

pub(crate) fn execute(exec: &Exec) -> Execution {
    let words: Vec<&str> = exec.command.iter().map(String::as_str).collect();
    let (mut stdout, output) = duplex(BUFFER_BYTES);
    let mut execution = Execution {
        input: Box::new(sink()),
        output: Box::new(output),
        errors: Box::new(empty()),
        control: Box::new(|_| {}),
        ended: std::future::ready(Ok(0)).boxed(),
    };
    match words.as_slice() {
        ["cat"] => {
            let (input, mut stdin) = duplex(BUFFER_BYTES);
            execution.input = Box::new(input);
            execution.ended = async move {
                let copied = tokio::io::copy(&mut stdin, &mut stdout).await;
                copied.map(|_| 0).map_err(|error| RuntimeError::Failed(error.to_string()))
            }
            .boxed();
        }
        ["exit", code] => execution.ended = std::future::ready(Ok(code.parse().unwrap_or(2))).boxed(),
        ["sleep", ..] => {
            let (input, stdin) = duplex(BUFFER_BYTES);
            execution.input = Box::new(input);
            execution.ended = async move {
                // Keep the streams open without reading.
                let _streams = (stdout, stdin);
                std::future::pending().await
            }
            .boxed();
        }
        words => {
            let line = format!("{}\n", words.join(" "));
            execution.ended =
                async move { stdout.write_all(line.as_bytes()).await.map(|()| 0).map_err(|error| RuntimeError::Failed(error.to_string())) }
                    .boxed();
        }
    }
    execution
}
