//! The fixture for cache tests: a store with a small base image, and a context directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use cluster_build::{BuildConcurrency, BuildError, BuildRequest, Builder, ProgressEvent, ProgressKind};
use cluster_dockerfile::Options;
use cluster_image::{Image, ImageStore, StoreConfig};
use cluster_runtime::ShimCommand;
use tempfile::TempDir;
use tokio::sync::mpsc;

pub(crate) struct BuildFixture {
    pub(crate) builder: Builder,
    pub(crate) directory: TempDir,
}

/// The title of each step, and whether it was cached.
pub(crate) type Steps = Vec<(String, bool)>;

impl BuildFixture {
    pub(crate) async fn new() -> Self {
        Self::with(StoreConfig::default()).await
    }

    pub(crate) async fn with(config: StoreConfig) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let bench = Self { builder: builder(directory.path(), config), directory };
        let busybox = ["/bin/busybox", "/usr/bin/busybox"].iter().find(|path| Path::new(path).exists()).unwrap();
        fs::create_dir(bench.context()).unwrap();
        fs::copy(busybox, bench.context().join("sh")).unwrap();
        let recipe = "FROM scratch\nCOPY sh /bin/sh\nCOPY sh /bin/busybox\nCOPY <<EOF /etc/passwd\nroot:x:0:0::/:/bin/sh\nEOF\n";
        bench.make(BuildRequest { names: vec!["docker.io/library/base:latest".to_owned()], ..bench.order(recipe) }).await.unwrap();
        fs::remove_file(bench.context().join("sh")).unwrap();
        bench
    }

    /// Reopens the store, as after a restart.
    pub(crate) fn reopen(self) -> Self {
        let Self { builder: before, directory } = self;
        drop(before);
        Self { builder: builder(directory.path(), StoreConfig::default()), directory }
    }

    pub(crate) fn context(&self) -> PathBuf {
        self.directory.path().join("context")
    }

    pub(crate) fn order(&self, recipe: &str) -> BuildRequest {
        let options = Options { architecture: "amd64".to_owned(), ..Options::default() };
        BuildRequest { recipe: recipe.to_owned(), context: vec![self.context()], options, ..BuildRequest::default() }
    }

    pub(crate) async fn build(&self, recipe: &str) -> (Image, Steps) {
        self.make(self.order(recipe)).await.unwrap()
    }

    pub(crate) async fn make(&self, order: BuildRequest) -> Result<(Image, Steps), BuildError> {
        let (say, mut said) = mpsc::channel(16);
        let listen = tokio::spawn(async move {
            let (mut titles, mut steps) = (BTreeMap::new(), Steps::new());
            while let Some(ProgressEvent { step, what }) = said.recv().await {
                match what {
                    ProgressKind::Started(title) => drop(titles.insert(step, title)),
                    ProgressKind::Cached => steps.push((titles[&step].clone(), true)),
                    ProgressKind::Done(_) => steps.push((titles[&step].clone(), false)),
                    ProgressKind::Line(_) | ProgressKind::ErrorLine(_) | ProgressKind::Failed(_) => {}
                }
            }
            steps
        });
        let image = self.builder.build(&order, say).await;
        let steps = listen.await.unwrap();
        image.map(|image| (image, steps))
    }
}

fn builder(directory: &Path, config: StoreConfig) -> Builder {
    let shim = ShimCommand { program: std::env::var_os("CLUSTER_BIN").unwrap().into(), args: vec!["shim".into()] };
    let images = ImageStore::open_with(&directory.join("images"), config).unwrap();
    let tag = format!("c{}x{}", std::process::id(), rand::random::<u16>());
    Builder { images, shim, tag, turns: BuildConcurrency::default() }
}
