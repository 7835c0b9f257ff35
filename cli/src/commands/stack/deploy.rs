//! `cluster deploy` and `cluster stack deploy`: show the plan, ask for confirmation, and display
//! the progress of `cluster_client::deploy`.

use clap::Args;
use cluster_api::pb::{self, Resolve};
use cluster_api::status::code;
use cluster_client::deploy::{
    DeployEvent, DeployPlan, Deployment, PlanOptions, StackBuildEvent, build_images, request_overwrite, upload_images, use_own_image_names,
};
use cluster_client::releases::{self, StartedRelease};
use cluster_client::{Client, Failure, ServiceView};
use cluster_compose::stack::Stack;
use cluster_types::release::ReleaseOutcome;
use tokio::time::Instant;

use super::files::ComposeFiles;
use super::release::{ReleaseFlags, commit_of};
use super::resolve::ResolveImage;
use super::selection::{Application, Selection};
use super::table;
use crate::commands::image::build::{Progress, ProgressPrinter};
use crate::consent::{self, Action};
use crate::print;
use crate::render::output::ListFlags;
use crate::render::stack as render;
use crate::watch::{WaitDisplay, WaitFlags};

/// Arguments of `cluster deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Deploy the Compose file in the current directory
  cluster deploy

  # Deploy one service and its dependencies
  cluster deploy web

  # Deploy with an override file, without a confirmation prompt
  cluster deploy -f compose.yaml -f compose.prod.yaml --yes

  # Deploy a second copy under another name
  cluster deploy -p staging --env-file staging.env

  # Give production the exact images that staging runs
  cluster deploy --from staging

  # Deploy a pull request under its own URL for three days
  cluster deploy --preview pr-42")]
pub(crate) struct Deploy {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    release: ReleaseFlags,
    #[command(flatten)]
    how: DeployOptions,
}

/// The flags that `deploy` and `stack deploy` share.
#[derive(Debug, Args)]
pub(crate) struct DeployOptions {
    /// Keep services, networks, secrets and configs that are no longer in the Compose files
    #[arg(long)]
    no_prune: bool,
    /// Do not build images; use the existing ones
    #[arg(long)]
    no_build: bool,
    /// Apply the local changes to this mounted path even where containers have written to it
    #[arg(long, value_name = "PATH")]
    overwrite: Vec<String>,
    #[command(flatten)]
    resolve: ResolveImage,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Leave a release that fails as it is, instead of returning all of its services
    #[arg(long)]
    no_rollback: bool,
    /// Commit to record in the history [default: the one that the project's directory has checked out]
    #[arg(long, value_name = "ID")]
    commit: Option<String>,
    /// Reason for the change, recorded in the history [default: the subject of the commit]
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    #[command(flatten)]
    wait: WaitFlags,
}

/// The settings of a deploy, whichever command started it.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) prune: bool,
    pub(crate) no_build: bool,
    /// The mounted paths whose local changes win over what containers have written.
    pub(crate) overwrite: Vec<String>,
    pub(crate) resolve: Resolve,
    pub(crate) yes: bool,
    pub(crate) message: String,
    /// Whether to replace the containers of unchanged services too.
    pub(crate) recreate: bool,
    /// The replica counts that override manual scaling, by service name.
    pub(crate) scale: Vec<(String, u64)>,
    /// Whether the managers undo the release if it fails.
    pub(crate) may_undo: bool,
    pub(crate) commit: Option<String>,
    pub(crate) release: ReleaseFlags,
    pub(crate) wait: WaitFlags,
}

impl Settings {
    /// Returns the settings of a deploy that prunes nothing.
    pub(crate) fn new(wait: WaitFlags) -> Self {
        Self {
            prune: false,
            no_build: false,
            overwrite: Vec::new(),
            resolve: Resolve::Always,
            yes: false,
            message: String::new(),
            recreate: false,
            scale: Vec::new(),
            may_undo: true,
            commit: None,
            release: ReleaseFlags::default(),
            wait,
        }
    }
}

impl From<DeployOptions> for Settings {
    fn from(DeployOptions { no_prune, no_build, overwrite, resolve, yes, no_rollback, commit, message, wait }: DeployOptions) -> Self {
        Self {
            prune: !no_prune,
            no_build,
            overwrite,
            resolve: resolve.mode(),
            yes,
            may_undo: !no_rollback,
            commit,
            message,
            ..Self::new(wait)
        }
    }
}

impl Deploy {
    /// Deploys the selected services of the Compose files.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let application = self.selection.load(client, self.files.with_preview(self.release.preview_stack())).await?;
        deploy(client, application, &Settings { release: self.release, ..self.how.into() }).await
    }
}

/// Builds the images, shows the plan, asks for confirmation on a terminal, applies the plan and
/// waits for the services.
pub(crate) async fn deploy(client: &Client, mut application: Application, how: &Settings) -> Result<(), Failure> {
    let prune = how.prune && !application.is_partial;
    if !prune && !application.keys.is_empty() {
        let names = application.stack.services.iter().map(|service| service.spec.name.clone()).collect();
        application.check_no_second_writer(&names, &client.all::<ServiceView>().await?)?;
    }
    if how.no_build || how.release.promotes() {
        application.stack.services.iter_mut().for_each(|service| service.build = None);
    }
    request_overwrite(&mut application.stack, &how.overwrite)?;
    build(client, &mut application.stack).await?;
    let (commit, subject) = how.commit.clone().map_or_else(|| commit_of(&application.directory), |commit| (commit, String::new()));
    let (stack, message) = (&application.stack, if how.message.is_empty() && !how.release.promotes() { &subject } else { &how.message });
    let scaled = how.scale.iter().map(|(name, _)| name.clone()).collect();
    let release = pb::ReleaseOptions { commit, scaled, may_undo: how.may_undo, ..how.release.options(&application) };
    let options = PlanOptions { prune, resolve: how.resolve, release };
    let (planned, mut deployment) = plan_and_apply(client, &application, &options, message, how).await?;
    if how.recreate {
        deployment.recreate(message).await?;
    }
    let number = deployment.release();
    if how.wait.detached() {
        number.iter().for_each(|number| print::status(&format!("release {number} of {} has begun", stack.name)));
        deployment.detach(&show).await?;
        return if stack.preview_of.is_some() { table::show_urls(client, &stack.name).await } else { Ok(()) };
    }
    let display = WaitDisplay::new(&how.wait);
    display.until_interrupted(deployment.wait(how.wait.timeout(), &|event| display.show(event))).await?;
    deployment.report_skipped_edits(&show).await?;
    deployment.prune(&show).await?;
    if let Some(number) = number {
        print::status(&describe_result(client, &stack.name, number).await?);
    }
    match planned.steps.is_empty() {
        _ if stack.preview_of.is_some() => table::show_urls(client, &stack.name).await,
        true => table::show_problems(client, &stack.name).await,
        false => table::show(client, &stack.name, &ListFlags::default()).await,
    }
}

/// Applies the plan that the user has seen. If a job starts in the meantime, the deploy waits and plans again.
async fn plan_and_apply<'a>(
    client: &Client,
    application: &'a Application,
    options: &PlanOptions,
    message: &str,
    how: &Settings,
) -> Result<(pb::DeployStackResponse, Deployment<'a>), Failure> {
    let deadline = how.wait.timeout().map(|timeout| Instant::now() + timeout);
    loop {
        let plan = DeployPlan::after_jobs(client, &application.stack, options, deadline, &show).await;
        let plan = plan.map_err(|failure| application.locate(failure))?;
        let planned = application.masked(&plan);
        confirm(client, &application.stack.name, &planned, &how.overwrite, how.yes)?;
        match plan.apply(message, &show).await {
            Err(failure) if failure.code.as_deref() == Some(code::JOB_RUNNING) => {}
            applied => return Ok((planned, applied?)),
        }
    }
}

/// Shows a plan and asks for confirmation. `overwrite` has the paths of the flag with that name.
pub(crate) fn confirm(
    client: &Client,
    stack: &str,
    planned: &pb::DeployStackResponse,
    overwrite: &[String],
    yes: bool,
) -> Result<(), Failure> {
    print::status(render::plan(stack, planned).trim_end());
    planned.notes.iter().for_each(|note| print::status(&format!("note: {note}")));
    planned.warnings.iter().for_each(|warning| show(DeployEvent::Warning(warning)));
    if planned.steps.is_empty() {
        return Ok(());
    }
    let loss = format!("replace what containers have written to {}", overwrite.join(", "));
    consent::require(client, if overwrite.is_empty() { Action::Reversible } else { Action::Destructive(&loss) }, yes)
}

/// Waits for a release that needed no Compose files.
pub(crate) async fn follow(client: &Client, stack: &str, release: &StartedRelease, flags: &WaitFlags) -> Result<(), Failure> {
    if release.number > 0 && !flags.detached() {
        let display = WaitDisplay::new(flags);
        display.until_interrupted(release.wait(flags.timeout(), &|event| display.show(event))).await?;
        let skipped = release.skipped_edits().await?;
        for (path, source) in &skipped {
            print::status(&format!(
                "warning: {path} was not rolled back or updated, because that could damage what containers have written to {source}; \
                 to replace it anyway: cluster rollback -p {stack} --to {} --overwrite {source}",
                release.number
            ));
        }
        let exception = if skipped.is_empty() { "" } else { ", except for those files" };
        print::status(&(describe_result(client, stack, release.number).await? + exception));
    } else if release.number > 0 {
        print::status(&format!("release {} of {stack} has begun", release.number));
    }
    Ok(())
}

/// Describes a release for which the wait has succeeded.
async fn describe_result(client: &Client, stack: &str, number: u64) -> Result<String, Failure> {
    let all = releases::list(client, stack).await?;
    let release = all.iter().find(|it| it.content.number == number);
    Ok(match release.map(|it| (it.state(), &it.content)) {
        Some((ReleaseOutcome::InProgress, _)) => {
            let back = format!("to return all its services: cluster rollback -p {stack}");
            format!("release {number} of {stack} is in progress until its updates are promoted or resumed; {back}")
        }
        Some((_, release)) if release.is_current && !release.is_superseded && release.probation_until_ms > 0 => {
            format!("{stack} runs release {number}; the managers keep watching it")
        }
        Some((_, release)) if release.is_current && !release.is_superseded => format!("{stack} runs release {number}"),
        _ => format!("a later change has followed release {number} of {stack}; see what runs: cluster history -p {stack}"),
    })
}

/// Builds the images of the services that have a `build` section, uploads large local files, and
/// shows the progress.
pub(crate) async fn build(client: &Client, stack: &mut Stack) -> Result<(), Failure> {
    let mut printer = ProgressPrinter::new(Progress::Auto, false);
    use_own_image_names(client, stack).await?;
    build_images(client, stack, |event| show_build(&mut printer, event)).await?;
    upload_images(client, stack, |path| print::status(&format!("uploading {path}"))).await
}

fn show_build(printer: &mut ProgressPrinter, event: StackBuildEvent<'_>) -> Result<(), Failure> {
    match event {
        StackBuildEvent::Started(image) => print::status(&format!("building {image}")),
        StackBuildEvent::Progress(event) => printer.event(event)?,
        StackBuildEvent::Finished(_) => printer.close(),
    }
    Ok(())
}

/// Prints an event of a deploy or a removal.
pub(crate) fn show(event: DeployEvent<'_>) {
    print::status(&match event {
        DeployEvent::Warning(warning) => format!("warning: {warning}"),
        DeployEvent::NotRunAgain(name) => {
            format!("note: {name} has completed and does not run again; to repeat it: cluster restart {name}")
        }
        DeployEvent::EditSkipped { path, source } => format!(
            "warning: your change to {path} was not applied, because it could damage what containers have written to {source}; \
             to apply all of your changes to {source} anyway, deploy the services that write there with `--overwrite {source}`"
        ),
        DeployEvent::AwaitingJob(job) => format!("waiting for the job {job} to end, which this deploy would stop halfway"),
        DeployEvent::Waiting(reason) => format!("retrying for up to a minute: {reason}"),
        DeployEvent::Removed { noun, name } => format!("removed {noun} {name}"),
        DeployEvent::Kept { noun, name, users } => format!("kept {noun} {name}: it is used by {}", users.join(", ")),
        DeployEvent::KeptForProbation(name) => format!("kept secret {name} until the release can no longer be undone"),
        DeployEvent::PluginDataKept { volume, plugin } => format!("kept the data of volume {volume}, which the plugin {plugin} stores"),
        DeployEvent::VolumeKept(name) => format!("kept volume {name}; to delete its data: cluster volume rm {name}"),
    });
}
