//! `docker exec`. Clients create, start and inspect an exec instance in separate requests, and its
//! state is kept in memory in between.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_runtime::{Control, Exec, Runtime as _, TerminalSize};
use cluster_standalone::{Container, Plain, container_id, start_code};
use cluster_types::TaskId;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::container::{named, wish::Words};
use crate::endpoints::{Endpoint, endpoints};
use crate::engine::Engine;
use crate::wire::hijack::{self, Line, Wanted};
use crate::wire::{Answer, Call, DetachKeys, Fault, go, reply};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    POST "/containers/{id}/exec" Full => create,
    POST "/exec/{id}/start" Full => start,
    POST "/exec/{id}/resize" Full => resize,
    GET "/exec/{id}/json" Full => inspect,
};

/// How long an exec instance that is not running is retained.
const KEPT: Duration = Duration::from_secs(300);
/// The exit code that is reported when the client disconnects.
const KILLED: i32 = 137;

/// The exec instances, by ID.
#[derive(Default)]
pub(crate) struct Execs(Mutex<BTreeMap<String, Arc<Known>>>);

struct Known {
    id: String,
    container: Arc<Container>,
    asked: Asked,
    keys: DetachKeys,
    /// The terminal size, which may be set before the process starts.
    size: watch::Sender<TerminalSize>,
    /// The current state and the time when it was entered.
    stage: Mutex<(Stage, Instant)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Made,
    Running,
    /// The exit code is unknown for a detached process.
    Ended(Option<i32>),
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Asked {
    cmd: Words,
    env: Vec<String>,
    user: String,
    working_dir: String,
    tty: bool,
    privileged: bool,
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach: bool,
    detach_keys: String,
    console_size: Option<[u16; 2]>,
}

impl Execs {
    /// Returns the IDs of the running exec instances in a container, or `null` if there are none.
    pub(crate) fn running_in(&self, container: &str) -> Value {
        let ids: Vec<String> = lock(&self.0)
            .values()
            .filter(|known| known.container.id == container && known.stage() == Stage::Running)
            .map(|known| known.id.clone())
            .collect();
        if ids.is_empty() { Value::Null } else { json!(ids) }
    }

    fn find(&self, id: &str) -> Result<Arc<Known>, Fault> {
        lock(&self.0).get(id).cloned().ok_or_else(|| Fault::missing(format!("No such exec instance: {id}")))
    }

    fn add(&self, known: Known) {
        let mut all = lock(&self.0);
        all.retain(|_, known| known.stage() == Stage::Running || lock(&known.stage).1.elapsed() < KEPT);
        all.insert(known.id.clone(), Arc::new(known));
    }
}

impl Known {
    fn stage(&self) -> Stage {
        lock(&self.stage).0
    }

    /// Changes the state from `from` to `to`. Returns false if the current state is not `from`.
    fn advance(&self, from: Stage, to: Stage) -> bool {
        let mut stage = lock(&self.stage);
        (stage.0 == from).then(|| *stage = (to, Instant::now())).is_some()
    }

    fn tell(&self, plain: &Plain, action: &str) {
        plain.tell(&self.container, &format!("{action}: {}", self.asked.cmd.0.join(" ")), &[("execID", self.id.clone())]);
    }

    fn exec(&self, detached: bool) -> Exec {
        let (asked, given) = (&self.asked, |text: &String| Some(text.clone()).filter(|text| !text.is_empty()));
        let terminal = asked.tty.then(|| *self.size.borrow()).filter(|_| !detached);
        Exec {
            command: asked.cmd.0.clone(),
            env: asked.env.clone(),
            dir: given(&asked.working_dir),
            user: given(&asked.user),
            terminal,
            detached,
            spares: true,
        }
    }
}

/// Marks an exec instance as exited when dropped. The process is killed if its client disconnects.
struct Running(Arc<Plain>, Arc<Known>, Option<i32>);

impl Drop for Running {
    fn drop(&mut self) {
        let Self(plain, known, code) = self;
        known.advance(Stage::Running, Stage::Ended(*code));
        code.inspect(|code| plain.tell(&known.container, "exec_die", &[("execID", known.id.clone()), ("exitCode", code.to_string())]));
    }
}

async fn create(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let ((plain, container), asked) = (named(engine, &call).await?, go::read::<Asked>(&call.json().await?)?);
    container.must_run()?;
    if asked.cmd.0.is_empty() {
        return Err(Fault::bad("No exec command specified"));
    }
    if asked.privileged && !container.wish.spec.container.isolation.privileged {
        return Err(Fault::refused("a privileged exec requires a privileged container; run the container with --privileged"));
    }
    let [rows, columns] = asked.console_size.unwrap_or_default();
    let (id, size) = (container_id(TaskId::from_bits(rand::random())), watch::Sender::new(TerminalSize { rows, columns }));
    let known = Known {
        id: id.clone(),
        container,
        keys: DetachKeys::read(&asked.detach_keys)?,
        asked,
        size,
        stage: Mutex::new((Stage::Made, Instant::now())),
    };
    known.tell(plain, "exec_create");
    engine.execs.add(known);
    reply::created(&json!({ "Id": id }))
}

async fn start(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (plain, known, how) = (engine.plain()?, engine.execs.find(&call.object)?, go::read::<Asked>(&call.json().await?)?);
    plain.find(&known.container.id).await?.must_run()?;
    if !known.advance(Stage::Made, Stage::Running) {
        return Err(Fault::conflict(format!("exec command {} has already run", known.id)));
    }
    how.console_size.inspect(|[rows, columns]| _ = known.size.send_replace(TerminalSize { rows: *rows, columns: *columns }));
    known.tell(plain, "exec_start");
    let mut running = Running(Arc::clone(plain), Arc::clone(&known), Some(KILLED));
    if how.detach {
        running.2 = None;
        plain.runtime().exec(known.container.task, known.exec(true)).await.map_err(Fault::failed)?.ended.await.map_err(Fault::bad)?;
        return reply::empty(StatusCode::OK);
    }
    let Asked { attach_stdin, attach_stdout, attach_stderr, .. } = known.asked;
    // The `Tty` field of the start request determines whether the output is multiplexed.
    hijack::take(
        &mut call,
        Wanted { has_terminal: how.tty, input: attach_stdin, output: attach_stdout, errors: attach_stderr },
        async move |mut line| {
            match run(&running.0, &known, &mut line).await {
                Some(Ok(code)) => running.2 = Some(code),
                Some(Err(reason)) => {
                    running.2 = Some(start_code(&reason).min(127));
                    line.say(false, format!("exec failed: unable to start container process: {reason}\r\n").as_bytes()).await;
                }
                None => {}
            }
            // Record the exit code before closing the stream, because clients request it
            // immediately.
            drop(running);
            line.close().await;
        },
    )
}

async fn run(plain: &Plain, known: &Known, line: &mut Line) -> Option<Result<i32, String>> {
    let mut sizes = known.size.subscribe();
    let mut execution = match plain.runtime().exec(known.container.task, known.exec(false)).await {
        Ok(execution) => execution,
        Err(error) => return Some(Err(error.to_string())),
    };
    let control = std::mem::replace(&mut execution.control, Box::new(drop));
    let resize = async move {
        while sizes.changed().await.is_ok() {
            control(Control::Size(*sizes.borrow()));
        }
    };
    tokio::select! {
        end = line.join(execution, known.keys.clone(), false) => end,
        () = resize => None,
    }
}

async fn resize(engine: &Arc<Engine>, call: Call) -> Answer {
    engine.execs.find(&call.object)?.size.send_replace(size(&call)?);
    reply::empty(StatusCode::OK)
}

pub(crate) fn size(call: &Call) -> Result<TerminalSize, Fault> {
    Ok(TerminalSize { rows: call.number("h")?.unwrap_or_default(), columns: call.number("w")?.unwrap_or_default() })
}

async fn inspect(engine: &Arc<Engine>, call: Call) -> Answer {
    let known = engine.execs.find(&call.object)?;
    let (asked, stage) = (&known.asked, known.stage());
    let process = json!({ "tty": asked.tty, "entrypoint": asked.cmd.0.first(), "arguments": asked.cmd.0.get(1..), "privileged": asked.privileged, "user": asked.user });
    reply::json(&json!({
        "ID": known.id, "ContainerID": known.container.id, "Running": stage == Stage::Running, "ExitCode": if let Stage::Ended(code) = stage { code } else { None },
        "ProcessConfig": process, "OpenStdin": asked.attach_stdin, "OpenStdout": asked.attach_stdout, "OpenStderr": asked.attach_stderr,
        "CanRemove": false, "DetachKeys": asked.detach_keys, "Pid": 0,
    }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
