//! Tests that an image with the maximum number of layers can be built, run, diffed, exported and
//! committed.

use std::fs;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_build::{BuildConcurrency, BuildRequest, Builder, CommitRequest};
use cluster_dockerfile::Options;
use cluster_image::ImageStore;
use cluster_runtime::changes::{Change, changes};
use cluster_runtime::{ContainerConfig, EmbeddedConfig, EmbeddedRuntime, LogLimits, LogOptions, Runtime as _, ShimCommand};
use cluster_types::{ContainerSpec, NetworkMode, ServiceId, TaskId, TaskSpec};
use futures::StreamExt as _;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Starts a shell script and returns its first line of output. The container then runs for another
/// minute.
async fn start(runtime: &EmbeddedRuntime, task: TaskId, image: &str, script: &str) -> Result<String> {
    let args = ["/bin/sh", "-c", &format!("{script}; exec sleep 60")].map(str::to_owned).to_vec();
    let container = ContainerSpec { image: image.to_owned(), args, ..ContainerSpec::default() };
    let config = ContainerConfig {
        task,
        service: ServiceId::from_bits(1),
        name: "deep".to_owned(),
        spec: Arc::new(TaskSpec { container, network: NetworkMode::None, ..TaskSpec::default() }),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        counts_ports: false,
        standalone: None,
    };
    runtime.prepare(&config).await?;
    runtime.start(task, &[]).await?;
    let mut lines = runtime.logs(task, LogOptions { follow: true, ..LogOptions::default() }).await?;
    Ok(String::from_utf8_lossy(&lines.next().await.ok_or("the container wrote nothing")??.text).into_owned())
}

/// Builds 126 layers: two for busybox, 123 with one file each, and one that counts those files.
async fn build(builder: &Builder, context: &Path) -> Result<()> {
    fs::create_dir(context)?;
    fs::copy("/bin/busybox", context.join("busybox"))?;
    fs::write(context.join("file"), "")?;
    let base = "FROM scratch\nCOPY busybox /bin/\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n";
    let copies: String = (0..123).map(|number| format!("COPY file /files/{number}\n")).collect();
    let order = BuildRequest {
        recipe: format!("{base}{copies}RUN ls /files | wc -l >/count\n"),
        context: vec![context.to_owned()],
        names: vec!["docker.io/library/deep:latest".to_owned()],
        options: Options { architecture: if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }.to_owned(), ..Options::default() },
        ..BuildRequest::default()
    };
    let (events, mut received) = tokio::sync::mpsc::channel(16);
    let (image, ()) = tokio::join!(builder.build(&order, events), async { while received.recv().await.is_some() {} });
    assert_eq!(image?.layers.len(), 126);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_works_with_127_layers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let shim = ShimCommand { program: std::env::var_os("CLUSTER_BIN").ok_or("CLUSTER_BIN is not set")?.into(), args: vec!["shim".into()] };
    let (images, tag) = (ImageStore::open(&dir.path().join("images"))?, format!("deep{}", std::process::id()));
    let builder = Builder { images: images.clone(), shim: shim.clone(), tag: tag.clone(), turns: BuildConcurrency::default() };
    build(&builder, &dir.path().join("context")).await?;

    let (data_dir, volumes_dir, images) = (dir.path().join("run"), dir.path().join("volumes"), Arc::new(images));
    let config = EmbeddedConfig { data_dir, volumes_dir, tag, images, network: None, shim, log: LogLimits::default(), docker: None };
    let runtime = EmbeddedRuntime::open(config).await?;
    let [first, second] = [1 << 96, 2 << 96].map(TaskId::from_bits);
    assert_eq!(start(&runtime, first, "deep", "rm /files/0 /files/1; touch /new; cat /count").await?, "123");

    let changed: Vec<_> = changes(&runtime.record(first)?, &runtime.upper_dir(first))?.into_iter().collect();
    let expected = [("/files", Change::Changed), ("/files/0", Change::Deleted), ("/files/1", Change::Deleted), ("/new", Change::Added)];
    assert_eq!(changed, expected.map(|(path, change)| (PathBuf::from(path), change)));
    let exported = runtime.files(first)?;
    assert_eq!(fs::read_dir(format!("/proc/self/fd/{}/files", exported.as_raw_fd()))?.count(), 121);

    let commit = CommitRequest { names: vec!["docker.io/library/deeper:latest".to_owned()], ..CommitRequest::default() };
    assert_eq!(builder.commit(&runtime, first, commit).await?.layers.len(), 127);
    assert_eq!(start(&runtime, second, "deeper", "echo $(ls /files | wc -l) $(ls /new)").await?, "121 /new");
    runtime.remove(first).await?;
    Ok(runtime.remove(second).await?)
}
