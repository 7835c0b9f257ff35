//! `docker exec`. Clients create, start and inspect an exec instance in separate requests, and its
//! state is kept in memory in between.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_runtime::{Control, Exec, Runtime as _, TerminalSize};
use cluster_standalone::{Container, StandaloneEngine, container_id, start_failure_exit_code};
use cluster_types::TaskId;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use super::create_request::CommandLine;
use super::find_container;
use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::wire::hijack::{self, AttachOptions, HijackedConnection};
use crate::wire::{ApiError, ApiResult, Call, DetachKeys, go, reply};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    POST "/containers/{id}/exec" Full => create,
    POST "/exec/{id}/start" Full => start,
    POST "/exec/{id}/resize" Full => resize,
    GET "/exec/{id}/json" Full => inspect,
};

/// How long an exec instance that is not running is retained.
const EXEC_RETENTION: Duration = Duration::from_secs(300);
/// The exit code that is reported when the client disconnects.
const KILLED_EXIT_CODE: i32 = 137;

/// The exec instances, by ID.
#[derive(Default)]
pub(super) struct Execs(Mutex<BTreeMap<String, Arc<ExecInstance>>>);

struct ExecInstance {
    id: String,
    container: Arc<Container>,
    asked: ExecConfig,
    keys: DetachKeys,
    /// The terminal size, which may be set before the process starts.
    size: watch::Sender<TerminalSize>,
    /// The current state and the time when it was entered.
    stage: Mutex<(ExecState, Instant)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExecState {
    Created,
    Running,
    /// The process has exited. The exit code is `None` for a detached process, because it is
    /// unknown.
    Exited(Option<i32>),
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ExecConfig {
    cmd: CommandLine,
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
    pub(super) fn running_in(&self, container: &str) -> Value {
        let ids: Vec<String> = lock(&self.0)
            .values()
            .filter(|known| known.container.id == container && known.stage() == ExecState::Running)
            .map(|known| known.id.clone())
            .collect();
        if ids.is_empty() { Value::Null } else { json!(ids) }
    }

    fn find(&self, id: &str) -> Result<Arc<ExecInstance>, ApiError> {
        lock(&self.0).get(id).cloned().ok_or_else(|| ApiError::not_found(format!("No such exec instance: {id}")))
    }

    fn add(&self, known: ExecInstance) {
        let mut all = lock(&self.0);
        all.retain(|_, known| known.stage() == ExecState::Running || lock(&known.stage).1.elapsed() < EXEC_RETENTION);
        all.insert(known.id.clone(), Arc::new(known));
    }
}

impl ExecInstance {
    fn stage(&self) -> ExecState {
        lock(&self.stage).0
    }

    /// Changes the state from `from` to `to`. Returns false if the current state is not `from`.
    fn advance(&self, from: ExecState, to: ExecState) -> bool {
        let mut stage = lock(&self.stage);
        (stage.0 == from).then(|| *stage = (to, Instant::now())).is_some()
    }

    fn emit_event(&self, plain: &StandaloneEngine, action: &str) {
        plain.emit(&self.container, &format!("{action}: {}", self.asked.cmd.0.join(" ")), &[("execID", self.id.clone())]);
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
struct RunningGuard(Arc<StandaloneEngine>, Arc<ExecInstance>, Option<i32>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        let Self(plain, known, code) = self;
        known.advance(ExecState::Running, ExecState::Exited(*code));
        code.inspect(|code| plain.emit(&known.container, "exec_die", &[("execID", known.id.clone()), ("exitCode", code.to_string())]));
    }
}

async fn create(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let ((plain, container), asked) = (find_container(engine, &call).await?, go::read::<ExecConfig>(&call.json().await?)?);
    container.ensure_running()?;
    if asked.cmd.0.is_empty() {
        return Err(ApiError::bad_request("No exec command specified"));
    }
    if asked.privileged && !container.desired.spec.container.isolation.privileged {
        return Err(ApiError::not_implemented("a privileged exec requires a privileged container; run the container with --privileged"));
    }
    let [rows, columns] = asked.console_size.unwrap_or_default();
    let (id, size) = (container_id(TaskId::from_bits(rand::random())), watch::Sender::new(TerminalSize { rows, columns }));
    let known = ExecInstance {
        id: id.clone(),
        container,
        keys: DetachKeys::parse(&asked.detach_keys)?,
        asked,
        size,
        stage: Mutex::new((ExecState::Created, Instant::now())),
    };
    known.emit_event(plain, "exec_create");
    engine.state::<Execs>().add(known);
    reply::created(&json!({ "Id": id }))
}

async fn start(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, known, how) =
        (engine.standalone()?, engine.state::<Execs>().find(&call.object)?, go::read::<ExecConfig>(&call.json().await?)?);
    plain.find(&known.container.id).await?.ensure_running()?;
    if !known.advance(ExecState::Created, ExecState::Running) {
        return Err(ApiError::conflict(format!("exec command {} has already run", known.id)));
    }
    how.console_size.inspect(|[rows, columns]| _ = known.size.send_replace(TerminalSize { rows: *rows, columns: *columns }));
    known.emit_event(plain, "exec_start");
    let mut running = RunningGuard(Arc::clone(plain), Arc::clone(&known), Some(KILLED_EXIT_CODE));
    if how.detach {
        running.2 = None;
        plain
            .runtime()
            .exec(known.container.task, known.exec(true))
            .await
            .map_err(ApiError::internal)?
            .ended
            .await
            .map_err(ApiError::bad_request)?;
        return reply::empty(StatusCode::OK);
    }
    let ExecConfig { attach_stdin, attach_stdout, attach_stderr, .. } = known.asked;
    // The `Tty` field of the start request determines whether the output is multiplexed.
    hijack::start(
        &mut call,
        AttachOptions { has_terminal: how.tty, input: attach_stdin, output: attach_stdout, errors: attach_stderr },
        async move |mut line| {
            match run(&running.0, &known, &mut line).await {
                Some(Ok(code)) => running.2 = Some(code),
                Some(Err(reason)) => {
                    running.2 = Some(start_failure_exit_code(&reason).min(127));
                    line.send(false, format!("exec failed: unable to start container process: {reason}\r\n").as_bytes()).await;
                }
                None => {}
            }
            // Record the exit code before closing the stream, because clients request the exit code
            // as soon as the stream closes.
            drop(running);
            line.close().await;
        },
    )
}

async fn run(plain: &StandaloneEngine, known: &ExecInstance, line: &mut HijackedConnection) -> Option<Result<i32, String>> {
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
        end = line.attach(execution, known.keys.clone(), false) => end,
        () = resize => None,
    }
}

async fn resize(engine: &Arc<Engine>, call: Call) -> ApiResult {
    engine.state::<Execs>().find(&call.object)?.size.send_replace(size(&call)?);
    reply::empty(StatusCode::OK)
}

pub(super) fn size(call: &Call) -> Result<TerminalSize, ApiError> {
    Ok(TerminalSize { rows: call.number("h")?.unwrap_or_default(), columns: call.number("w")?.unwrap_or_default() })
}

async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let known = engine.state::<Execs>().find(&call.object)?;
    let (asked, stage) = (&known.asked, known.stage());
    let process = json!({ "tty": asked.tty, "entrypoint": asked.cmd.0.first(), "arguments": asked.cmd.0.get(1..), "privileged": asked.privileged, "user": asked.user });
    reply::json(&json!({
        "ID": known.id, "ContainerID": known.container.id, "Running": stage == ExecState::Running, "ExitCode": if let ExecState::Exited(code) = stage { code } else { None },
        "ProcessConfig": process, "OpenStdin": asked.attach_stdin, "OpenStdout": asked.attach_stdout, "OpenStderr": asked.attach_stderr,
        "CanRemove": false, "DetachKeys": asked.detach_keys, "Pid": 0,
    }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
