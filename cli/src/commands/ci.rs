//! `cluster ci init`: writes a workflow that deploys previews, staging and production, and creates its tokens.

use std::io::Write as _;
use std::path::Path;

use clap::{Args, Subcommand, ValueEnum};
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, Host, NodeView, call_with_timeout, request_id};
use cluster_types::compose::dns_label;
use cluster_types::release::Preview;

use crate::print;
use crate::project::Project;

/// The longest project name that leaves room for the number of a pull request in the name of a preview.
const MAX_PROJECT_LENGTH: usize = 28;

/// Subcommands of `cluster ci`.
#[derive(Debug, Subcommand)]
pub(crate) enum Ci {
    /// Write a workflow into the current directory, and create its tokens
    Init(Init),
}

/// Arguments of `cluster ci init`.
#[derive(Debug, Args)]
#[command(after_help = "\
The workflow deploys each pull request as the preview PROJECT-pr-NUMBER and the main branch as \
PROJECT-staging, and promotes staging to PROJECT on request. Run this in the root of the repository.

Examples:
  # Set up GitHub Actions, with previews below preview.example.com
  cluster ci init github --domain preview.example.com")]
pub(crate) struct Init {
    /// Where the repository is hosted
    #[arg(value_name = "PROVIDER")]
    provider: Provider,
    #[command(flatten)]
    project: Project,
    /// Domain of the previews, and the only one that their token may route
    #[arg(long, value_name = "DOMAIN", value_parser = parse_word)]
    domain: Option<String>,
    /// Imported or pushed image, such as a base image, that both tokens may use although another stack runs it
    #[arg(long, value_name = "NAME")]
    image: Vec<String>,
    /// Branch that is deployed to staging
    #[arg(long, value_name = "NAME", default_value = "main", value_parser = parse_word)]
    branch: String,
    /// Addresses at which the pipeline reaches the managers [default: those that they advertise]
    #[arg(long, value_name = "HOST:PORT,...")]
    managers: Option<Host>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Provider {
    Github,
    Gitlab,
}

/// The workflow repeats these values in YAML and in shell commands.
fn parse_word(text: &str) -> Result<String, String> {
    let is_plain =
        text.starts_with(|it: char| it.is_ascii_alphanumeric()) && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it));
    if is_plain { Ok(text.to_owned()) } else { Err("use only letters, digits and - _ . /".to_owned()) }
}

impl Provider {
    /// Returns the workflow's path, its template, and what is left to do.
    fn parts(self) -> [&'static str; 3] {
        match self {
            Self::Github => [
                ".github/workflows/cluster.yml",
                include_str!("ci/github.yml"),
                "store CLUSTER_PREVIEW_TOKEN as a secret of the repository, and CLUSTER_DEPLOY_TOKEN as a secret of the \
                 environments staging and production, which only the main branch may use",
            ],
            Self::Gitlab => [
                ".gitlab-ci.yml",
                include_str!("ci/gitlab.yml"),
                "store both as masked CI/CD variables, and mark CLUSTER_DEPLOY_TOKEN as protected, so that only the main branch gets it",
            ],
        }
    }
}

impl Ci {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let Self::Init(init) = self;
        let ([path, template, advice], project) = (init.provider.parts(), init.project.name_or(None)?);
        if Path::new(path).exists() {
            let failure = Failure::usage(format!("{path} exists already")).exit(Exit::Conflict);
            return Err(failure.fix("run this in an empty directory with -p, and merge the result").note("Nothing was changed."));
        }
        if project.len() > MAX_PROJECT_LENGTH || parse_word(&project).is_err() {
            return Err(Failure::usage(format!("the project needs a plain name of at most {MAX_PROJECT_LENGTH} characters"))
                .fix("choose one with -p"));
        }
        let workflow = init.workflow(template, &project, &init.managers(client).await?);
        let (tokens, mut texts) = (init.tokens(&project), Vec::new());
        let mut result = Ok(());
        for request in &tokens {
            result = call_with_timeout(client.control().create_token(request.clone())).await.map(|made| texts.push(made.text));
            if result.is_err() {
                break;
            }
        }
        if let Err(failure) = result.and_then(|()| write_new(Path::new(path), &workflow)) {
            for made in &tokens[..texts.len()] {
                call_with_timeout(
                    client.control().remove_token(pb::RemoveNamedRequest { reference: made.name.clone(), request_id: request_id() }),
                )
                .await?;
            }
            return Err(failure);
        }
        print::status(&format!("wrote {path}\nThese tokens are shown only once. Next, {advice}."));
        print::status("Unless the runner has `cluster` installed, also set the variable CLUSTER_RELEASE_URL to the URL of a release.");
        print::data(
            &["DEPLOY", "PREVIEW"].iter().zip(&texts).map(|(kind, text)| format!("CLUSTER_{kind}_TOKEN={text}\n")).collect::<String>(),
        )
    }
}

impl Init {
    async fn managers(&self, client: &Client) -> Result<String, Failure> {
        match &self.managers {
            Some(Host::Manager(addresses)) => Ok(addresses.clone()),
            Some(_) => Err(Failure::usage("--managers needs the managers' ports, as HOST:PORT")),
            None => {
                let nodes = client.all::<NodeView>().await?;
                Ok(Vec::from_iter(nodes.iter().filter_map(|view| Some(view.node.manager.as_ref()?.address.to_string()))).join(","))
            }
        }
    }

    fn workflow(&self, template: &str, project: &str, managers: &str) -> String {
        let domain = self.domain.as_ref().map(|domain| format!(" --domain {domain}")).unwrap_or_default();
        let values = [
            ("@PROJECT@", project),
            ("@PREVIEW@", &format!("{}-pr", dns_label(project))),
            ("@MANAGERS@", managers),
            ("@BRANCH@", &self.branch),
            ("@DOMAIN@", &domain),
        ];
        values.iter().fold(template.to_owned(), |text, (mark, value)| text.replace(mark, value))
    }

    /// Returns the requests for two tokens. Anyone who can open a pull request can read the second.
    fn tokens(&self, project: &str) -> [pb::CreateTokenRequest; 2] {
        let request = |suffix: &str, stacks: [String; 2], domains, previews_only| pb::CreateTokenRequest {
            name: format!("{project}-{suffix}"),
            access: pb::Access::Deploy.into(),
            life_ms: None,
            request_id: request_id(),
            limits: Some(pb::TokenLimits { stacks: stacks.into(), domains, images: self.image.clone(), previews_only }),
        };
        let domains = self.domain.iter().map(|domain| format!("*.{domain}")).collect();
        [
            request("ci", [project.to_owned(), format!("{project}-staging")], Vec::new(), false),
            request("ci-previews", [format!("{}-pr-*", dns_label(project)), Preview::variables_of(project)], domains, true),
        ]
    }
}

fn write_new(path: &Path, text: &str) -> Result<(), Failure> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    let written =
        directory.map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::File::create_new(path)?.write_all(text.as_bytes()));
    written.map_err(|error| Failure::new("E0902", format!("cannot write {}: {error}", path.display())))
}
