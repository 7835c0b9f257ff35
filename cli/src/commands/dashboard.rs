//! `cluster dashboard`: serves the web dashboard on this machine, or publishes it on the managers.

mod image;
mod publish;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::{Client, Failure, Target};
use tokio::net::{TcpListener, TcpStream};

use crate::dashboard::{self, LocalLogin, Login, TeamLogin, TeamSettings, User};
use crate::print;

/// Arguments of `cluster dashboard`.
#[derive(Debug, Args)]
#[command(after_help = "\
The dashboard runs on this machine until it is interrupted, and has the permissions of the current \
context. The servers open no port for it.

Examples:
  # Open the dashboard of a remote cluster
  cluster -H ssh://root@10.0.0.1 dashboard")]
pub(crate) struct Dashboard {
    #[command(subcommand)]
    command: Option<DashboardCommand>,
    /// Port on the loopback interface [default: a free port]
    #[arg(long, value_name = "N")]
    port: Option<u16>,
    /// Print the login link without opening a browser
    #[arg(long)]
    no_open: bool,
}

#[derive(Debug, Subcommand)]
enum DashboardCommand {
    /// Serve the dashboard from the managers, behind an HTTPS route
    Publish(Box<publish::Publish>),
    /// Remove the published dashboard, and end its single sign-on sessions
    Unpublish,
    /// Run the published dashboard in its container
    #[command(hide = true)]
    Serve { settings: PathBuf },
    /// Check that the dashboard in this container is listening
    #[command(hide = true)]
    Check,
}

impl Dashboard {
    /// Runs the command. `target` returns the selected cluster.
    pub(crate) async fn run(self, target: impl FnOnce() -> Result<Target, Failure>) -> Result<(), Failure> {
        match self.command {
            None => self.serve_locally(&target()?).await,
            Some(DashboardCommand::Publish(publish)) => publish.run(&Client::open(&target()?, print::status).await?).await,
            Some(DashboardCommand::Unpublish) => publish::unpublish(&Client::open(&target()?, print::status).await?).await,
            Some(DashboardCommand::Check) => Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, publish::PORT)).await.map(drop)?),
            Some(DashboardCommand::Serve { settings }) => {
                let settings: TeamSettings = serde_json::from_slice(&std::fs::read(settings)?).map_err(std::io::Error::from)?;
                // A dashboard at which nobody could log in must fail its deploy.
                settings.check_managers().await?;
                dashboard::serve(listen(Ipv4Addr::UNSPECIFIED, publish::PORT).await?, Login::Team(Arc::new(TeamLogin::new(settings)))).await
            }
        }
    }

    async fn serve_locally(self, target: &Target) -> Result<(), Failure> {
        let user = User::connect(target).await?;
        if let Err(failure) = user.reader().read(user.client.control().get_cluster(pb::GetClusterRequest {})).await {
            return Err(user.client.add_worker_hint(failure).await);
        }
        let listener = listen(Ipv4Addr::LOCALHOST, self.port.unwrap_or_default()).await?;
        let (address, login) = (listener.local_addr()?, Arc::new(LocalLogin::new(user)));
        let links = Arc::clone(&login);
        let new_link = move || format!("http://{address}/#login={}", links.new_code());
        let link = new_link();
        print::data(&format!("{link}\n"))?;
        print::status("The link works once, within 10 minutes. Press Ctrl-C to stop.");
        let _launcher = if self.no_open { None } else { open_browser(&link).ok() };
        // A background job would be stopped for reading from the terminal.
        if nix::unistd::tcgetpgrp(std::io::stdin()) == Ok(nix::unistd::getpgrp()) {
            print::status("Press Enter for a new link.");
            std::thread::spawn(move || {
                std::io::stdin().lines().map_while(Result::ok).try_for_each(|_| print::data(&format!("{}\n", new_link())))
            });
        }
        dashboard::serve(listener, Login::Local(login)).await
    }
}

async fn listen(address: Ipv4Addr, port: u16) -> Result<TcpListener, Failure> {
    let failed = |error| Failure::usage(format!("cannot listen on {address}:{port}: {error}")).fix("choose another port, or omit --port");
    TcpListener::bind((address, port)).await.map_err(failed)
}

/// Opens a link through a private file, because other users of this machine can read the arguments of a
/// process. The file is in the home directory, which a sandboxed browser can read, until it is dropped.
fn open_browser(link: &str) -> std::io::Result<tempfile::NamedTempFile> {
    let is_mac = cfg!(target_os = "macos");
    let has_display = is_mac || ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    let home = std::env::home_dir().filter(|_| has_display).ok_or(std::io::ErrorKind::Unsupported)?;
    let file = tempfile::Builder::new().prefix("cluster-dashboard-").suffix(".html").tempfile_in(home)?;
    std::fs::write(&file, format!(r#"<!doctype html><meta http-equiv="refresh" content="0; url={link}">"#))?;
    let mut command = tokio::process::Command::new(if is_mac { "open" } else { "xdg-open" });
    command.arg(file.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()?;
    Ok(file)
}
