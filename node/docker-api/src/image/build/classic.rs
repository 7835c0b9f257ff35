//! The classic build API: the request body is a tar of the build context, and the response streams
//! the progress.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::spec::value;
use cluster_dockerfile::IgnorePatterns;
use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::dependencies::{BuildPlan, off_worker};
use super::transcript::Transcript;
use super::{
    BuildDependencies, Progress, nano_cpus, normalize_path, read_context_bytes, read_context_file, run, stream_from_task, unsupported,
};
use crate::engine::Engine;
use crate::image::login::RegistryAuth;
use crate::image::upload::UnpackedUpload;
use crate::image::{check_platform, error_line, parse_reference, short_id};
use crate::wire::{ApiError, ApiResult, Call, reply};

const OMIT_HINT: &str = "build without it";

/// Parameters that are rejected because ignoring them could change the image. Each has a
/// description and a suggested alternative.
const UNSUPPORTED_PARAMS: [(&str, &str, &str); 7] = [
    ("remote", "remote build contexts", "clone or download the context, and build from the local directory"),
    ("outputs", "--output", "build an image, and extract its files with `docker create` and `docker cp`"),
    ("squash", "--squash", "copy the result into a final `FROM scratch` stage"),
    ("securityopt", "--security-opt", OMIT_HINT),
    ("cgroupparent", "--cgroup-parent", OMIT_HINT),
    ("cpusetcpus", "--cpuset-cpus", "use --cpu-quota"),
    ("cpusetmems", "--cpuset-mems", OMIT_HINT),
];

/// Parameters that are ignored with a warning because they do not affect the image.
const IGNORED_PARAMS: [(&str, &str); 3] = [
    ("cachefrom", "--cache-from imports nothing: only steps built on this host are cached"),
    ("cpushares", "--cpu-shares was ignored: use --cpu-quota"),
    ("memswap", "--memory-swap was ignored: use --memory"),
];

/// The state of one classic build.
struct ClassicBuild {
    engine: Arc<Engine>,
    order: pb::BuildOrder,
    files: UnpackedUpload,
    logins: BTreeMap<String, RegistryAuth>,
    is_quiet: bool,
}

pub(in crate::image) async fn classic(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    // Read the body first, because a client that is still sending would not see an error response.
    let files = UnpackedUpload::from_tar(engine, call.body()).await;
    let (order, files) = (build_request(&call)?, files?);
    let (directory, name) = (files.path().to_owned(), call.param("dockerfile").to_owned());
    let order = pb::BuildOrder { no_cache: order.no_cache || lacks_cache_sources(engine, &call)?, ..order };
    let (order, plan) = off_worker(move || {
        let order = pb::BuildOrder { ignored: unapplied_patterns(&directory)?, dockerfile: dockerfile(&directory, &name)?, ..order };
        BuildPlan::new(&order).map(|plan| (order, plan))
    })
    .await?;
    let store = engine.image_store()?.clone();
    let transcript = Transcript::new(&plan, &order, engine.state(), move |name| store.resolve(name).map(|image| image.id));
    let build = ClassicBuild {
        engine: Arc::clone(engine),
        order,
        files,
        logins: RegistryAuth::from_build_request(&call)?,
        is_quiet: call.flag("q"),
    };
    let warnings = IGNORED_PARAMS.iter().filter(|(key, _)| is_given(&call, key)).map(|(_, why)| format!("[Warning] {why}\n")).collect();
    reply::json_stream(stream_from_task(|say| build.run_and_report(transcript, warnings, say)))
}

fn is_given(call: &Call, key: &str) -> bool {
    call.flag(key) && !["null", "[]", "{}"].contains(&call.param(key))
}

/// Returns true if `--cache-from` names only images that this host does not have. Docker's classic
/// builder then has no cache to use.
fn lacks_cache_sources(engine: &Engine, call: &Call) -> Result<bool, ApiError> {
    let (store, names) = (engine.image_store()?, serde_json::from_str::<Vec<String>>(call.param("cachefrom")).unwrap_or_default());
    Ok(!names.is_empty() && names.iter().all(|name| store.resolve(name).is_none()))
}

/// Returns the patterns of a `.dockerignore` file that the client cannot have applied, because
/// Docker's clients read neither UTF-16 nor CR line endings.
fn unapplied_patterns(directory: &Path) -> Result<String, ApiError> {
    let bytes = read_context_bytes(directory, ".dockerignore")?.unwrap_or_default();
    let is_misread = bytes.contains(&0) || bytes.windows(2).any(|pair| pair[0] == b'\r' && !b"\r\n".contains(&pair[1]));
    Ok(if is_misread { read_context_file(directory, ".dockerignore")?.unwrap_or_default() } else { String::new() })
}

/// Parses the `ulimits` parameter. A negative value means unlimited.
fn ulimits(json: &str) -> Result<Vec<pb::Ulimit>, ApiError> {
    let invalid = || ApiError::bad_request("invalid value for ulimits: expected a list of objects with Name, Soft and Hard");
    let ulimit = |limit: &Value| {
        let number = |key: &str| limit[key].as_i64().map(|number| u64::try_from(number).unwrap_or(u64::MAX));
        Some(pb::Ulimit { name: limit["Name"].as_str()?.to_owned(), soft: number("Soft")?, hard: number("Hard")? })
    };
    serde_json::from_str::<Vec<Value>>(json).ok().and_then(|limits| limits.iter().map(ulimit).collect()).ok_or_else(invalid)
}

fn build_request(call: &Call) -> Result<pb::BuildOrder, ApiError> {
    // Clients that request BuildKit but send the context in the body, as dockerode does, get a
    // classic build.
    if call.param("remote") == "client-session" {
        return Err(unsupported("BuildKit for clients without buildx", "install buildx, or build with DOCKER_BUILDKIT=0"));
    }
    if let Some((_, what, instead)) = UNSUPPORTED_PARAMS.iter().find(|(key, ..)| is_given(call, key)) {
        return Err(unsupported(what, instead));
    }
    check_platform(call.param("platform"))?;
    let names = call
        .params("t")
        .iter()
        .filter(|name| !name.is_empty())
        .map(|name| Ok(parse_reference(name)?.familiar()))
        .collect::<Result<_, ApiError>>()?;
    let positive = |key| Ok::<_, ApiError>(call.number::<i64>(key)?.and_then(|number| u64::try_from(number).ok()));
    let hosts = call.params("extrahosts").iter().filter(|host| !host.is_empty()).map(|host| value::host(host)).collect::<Result<_, _>>();
    let options = pb::BuildOptions {
        hosts: hosts.map_err(ApiError::bad_request)?,
        shm_size: positive("shmsize")?.unwrap_or_default(),
        ulimits: if is_given(call, "ulimits") { ulimits(call.param("ulimits"))? } else { Vec::new() },
        ..Default::default()
    };
    Ok(pb::BuildOrder {
        options: Some(options),
        names,
        arguments: string_map(call, "buildargs")?,
        labels: string_map(call, "labels")?,
        target: call.param("target").to_owned(),
        no_cache: call.flag("nocache"),
        pull: call.flag("pull"),
        network: call.param("networkmode").replace("bridge", "default"),
        memory: positive("memory")?.unwrap_or_default(),
        nano_cpus: nano_cpus(positive("cpuquota")?, positive("cpuperiod")?),
        ..Default::default()
    })
}

/// Parses a parameter that is a JSON object of strings. Null values are skipped.
fn string_map<T: FromIterator<(String, String)>>(call: &Call, key: &str) -> Result<T, ApiError> {
    let read = serde_json::from_str::<BTreeMap<String, Option<String>>>(if is_given(call, key) { call.param(key) } else { "{}" });
    let read = read.map_err(|error| ApiError::bad_request(format!("invalid value for {key}: {error}")))?;
    Ok(read.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
}

/// Reads the Dockerfile. Clients always send the Dockerfile and `.dockerignore`, even if
/// `.dockerignore` excludes them. Either file is deleted from the context here if it is excluded.
fn dockerfile(directory: &Path, name: &str) -> Result<String, ApiError> {
    let usual = if directory.join("Dockerfile").exists() || !directory.join("dockerfile").exists() { "Dockerfile" } else { "dockerfile" };
    let name = if ["", "Dockerfile"].contains(&name) { usual.to_owned() } else { normalize_path(name) };
    let recipe =
        read_context_file(directory, &name)?.ok_or_else(|| ApiError::bad_request(format!("Cannot locate specified Dockerfile: {name}")))?;
    let ignored = IgnorePatterns::parse(&read_context_file(directory, ".dockerignore")?.unwrap_or_default());
    for name in [name.as_str(), ".dockerignore"].into_iter().filter(|name| ignored.is_ignored(name)) {
        // Delete the file only if its parent directory is inside the context. A symlink in the path
        // could lead out of the context, to a second symlink that points back in.
        let above = directory.join(name).parent().and_then(|above| above.canonicalize().ok());
        if above.zip(directory.canonicalize().ok()).is_some_and(|(above, directory)| above.starts_with(directory)) {
            std::fs::remove_file(directory.join(name)).map_err(ApiError::internal)?;
        }
    }
    Ok(recipe)
}

impl ClassicBuild {
    async fn run_and_report(self, mut transcript: Transcript, warnings: Vec<String>, say: mpsc::Sender<Value>) {
        let (progress, mut events) = Progress::new();
        let passing = async {
            self.print(warnings, &say).await;
            let mut failed_command = None;
            while let Some(event) = events.recv().await {
                self.print(transcript.lines_for(&event), &say).await;
                failed_command = failed_command.or(event.failed_command);
            }
            failed_command
        };
        let (built, failed_command) = tokio::join!(self.build(progress), passing);
        let last = match built {
            Err(fault) => failed_command.as_ref().map_or_else(|| error_line(&fault), failed_command_line),
            Ok(image) if self.is_quiet => json!({ "stream": format!("{}\n", image.id) }),
            Ok(image) => {
                let id = short_id(&image.id);
                self.print([transcript.finish(), vec![format!(" ---> {id}\n")]].concat(), &say).await;
                let _ = say.send(json!({ "aux": { "ID": image.id } })).await;
                let tagged = self.order.names.iter().map(|name| format!("Successfully tagged {name}\n"));
                return self.print(std::iter::once(format!("Successfully built {id}\n")).chain(tagged).collect(), &say).await;
            }
        };
        let _ = say.send(last).await;
    }

    async fn build(&self, progress: Progress) -> Result<pb::Image, ApiError> {
        let logins = |registry: String| std::future::ready(self.logins.get(&registry).map_or(Ok(None), RegistryAuth::credentials)).boxed();
        let _needs = BuildDependencies::resolve(&self.engine, &self.order, &logins, &progress).await?;
        run(&self.engine, self.order.clone(), self.files.path(), &progress).await
    }

    async fn print(&self, lines: Vec<String>, say: &mpsc::Sender<Value>) {
        for line in lines.iter().filter(|_| !self.is_quiet) {
            let _ = say.send(json!({ "stream": line })).await;
        }
    }
}

/// Formats the error of a `RUN` command in Docker's wording, because scripts match it. The client exits with its code.
fn failed_command_line(pb::FailedCommand { instruction, exit_code: code }: &pb::FailedCommand) -> Value {
    let command = instruction.split_once(' ').map_or("", |(_keyword, command)| command);
    let shell = if command.starts_with('[') { "" } else { "/bin/sh -c " };
    let message = format!("The command '{shell}{command}' returned a non-zero code: {code}");
    json!({ "errorDetail": { "code": code, "message": message }, "error": message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ulimits_are_parsed() {
        let expected = pb::Ulimit { name: "nofile".to_owned(), soft: 5, hard: u64::MAX };
        assert_eq!(ulimits(r#"[{"Name":"nofile","Soft":5,"Hard":-1}]"#), Ok(vec![expected]));
        assert!(ulimits(r#"[{"Name":"nofile"}]"#).is_err());
    }

    #[test]
    fn only_patterns_that_the_client_misread_are_applied() {
        let directory = tempfile::tempdir().unwrap();
        for (content, expected) in [(&b"a\r\nb\r\n"[..], ""), (b"a\rb", "a\nb"), (b"\xff\xfea\0", "a")] {
            std::fs::write(directory.path().join(".dockerignore"), content).unwrap();
            assert_eq!(unapplied_patterns(directory.path()).unwrap(), expected);
        }
    }
}
