//! Obtains the build context, either by requesting the needed files from the client's directories
//! or from an archive on the client's stdin.

use std::path::PathBuf;

use super::request::BuildOptions;
use super::session::{Session, Sessions};
use super::transfer::FileSelection;
use crate::engine::Engine;
use crate::image::build::{self, BuildDependencies, Progress, unsupported};
use crate::image::upload::UnpackedUpload;
use crate::wire::ApiError;

/// The source of one build's files.
pub(super) struct ContextSource<'a> {
    engine: &'a Engine,
    order: &'a BuildOptions,
    session: &'a Session,
    /// The whole context, if it was uploaded as an archive.
    uploaded: Option<UnpackedUpload>,
}

impl<'a> ContextSource<'a> {
    pub(super) async fn open(
        engine: &'a Engine,
        order: &'a BuildOptions,
        session: &'a Session,
        progress: &Progress,
    ) -> Result<Self, ApiError> {
        let uploaded = match order.upload.as_deref().map(|address| address.strip_prefix("http://buildkit-session")) {
            None => None,
            Some(None) => {
                return Err(unsupported("remote build contexts", "clone or download the context, and build from the local directory"));
            }
            Some(Some(path)) => Some(
                progress
                    .step("load remote build context", async { UnpackedUpload::from_tar(engine, session.upload(path).await?).await })
                    .await?,
            ),
        };
        Ok(Self { engine, order, session, uploaded })
    }

    /// Returns the session that serves a client directory. A directory that several builds share is
    /// served by a separate session instead of the build's own.
    async fn session_for(&self, directory: &str) -> Result<Session, ApiError> {
        match self.order.sessions.get(directory) {
            Some(id) => self.engine.state::<Sessions>().find(id).await,
            None => Ok(self.session.clone()),
        }
    }

    async fn fetch(&self, directory: &'static str, paths: Vec<String>) -> Result<UnpackedUpload, ApiError> {
        FileSelection { directory, paths, left_out: Vec::new() }.fetch(self.engine, &self.session_for(directory).await?).await
    }

    /// Returns the Dockerfile and its Dockerfile-specific `.dockerignore`, if any.
    pub(super) async fn dockerfile(&self) -> Result<(String, Option<String>), ApiError> {
        let (name, own) = (&self.order.file, format!("{}.dockerignore", self.order.file));
        let fetched;
        let files = match &self.uploaded {
            Some(files) => files,
            None => {
                fetched = self.fetch("dockerfile", vec![name.clone(), own.clone()]).await?;
                &fetched
            }
        };
        let missing = || ApiError::not_found(format!("failed to read dockerfile: open {name}: no such file or directory"));
        Ok((build::read_context_file(files.path(), name)?.ok_or_else(missing)?, build::read_context_file(files.path(), &own)?))
    }

    /// Returns a directory with the files that the build needs, and a guard that keeps the
    /// directory alive.
    pub(super) async fn files(self, needs: &BuildDependencies, ignored: Option<String>) -> Result<(PathBuf, Box<dyn Send>), ApiError> {
        let kept = |files: UnpackedUpload| (files.path().to_owned(), Box::new(files) as Box<dyn Send>);
        match self.uploaded {
            Some(files) => return Ok(kept(files)),
            None if needs.paths.is_empty() => return Ok(kept(UnpackedUpload::empty(self.engine)?)),
            None => {}
        }
        let ignored = match ignored {
            Some(own) => own,
            None => build::read_context_file(self.fetch("context", vec![".dockerignore".to_owned()]).await?.path(), ".dockerignore")?
                .unwrap_or_default(),
        };
        let (wanted, holder) = (FileSelection::context(&needs.paths, &ignored), self.session_for("context").await?);
        if holder.key.is_empty() {
            return wanted.fetch(self.engine, &holder).await.map(kept);
        }
        wanted.fetch_incremental(self.engine, &holder).await.map(|(directory, sent)| (directory, Box::new(sent) as Box<dyn Send>))
    }
}
