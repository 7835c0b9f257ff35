//! `cluster context create`: saves a connection to a cluster under a name.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_client::{Failure, Host};
use cluster_types::AccessToken;

use crate::contexts::{Context, Contexts};
use crate::print;
use crate::target::access_token;

/// Arguments of `cluster context create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Connect over ssh
  cluster context create prod --host ssh://root@10.0.0.1

  # Connect to a manager with an access token
  cluster context create ci --host 10.0.0.1:4740 --token-file ci.token")]
pub(crate) struct Create {
    /// Address of the cluster: ssh://USER@HOST, unix:///PATH, or a manager's HOST:PORT (requires
    /// --token-file)
    #[arg(long = "host", id = "place", value_name = "HOST")]
    host: Host,
    /// File with an access token from `cluster token create`, or - for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Name of the context
    name: String,
}

impl Create {
    /// Saves the context. A manager address requires a token; other addresses must not have one.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let token = self.token_file.as_deref().map(read_token).transpose()?;
        match (&self.host, &token) {
            (Host::Manager(address), None) => {
                let failure = Failure::usage(format!("connecting to the manager at {address} requires an access token"));
                let failure = failure.fix("create one on a manager: cluster token create --role deploy NAME >FILE");
                return Err(failure.fix("then add --token-file FILE, or connect over ssh instead: --host ssh://USER@HOST"));
            }
            (Host::Socket(_) | Host::Ssh(_), Some(_)) => {
                return Err(Failure::usage(format!("{} does not use an access token; omit --token-file", self.host)));
            }
            _ => {}
        }
        Contexts::for_current_user()?.create(&self.name, &Context { host: self.host, token })?;
        print::status(&format!(
            "ok  context created. To switch to it: cluster context use {0}\n    For a single command: cluster --context {0} COMMAND",
            self.name
        ));
        print::data(&format!("{}\n", self.name))
    }
}

fn read_token(file: &Path) -> Result<AccessToken, Failure> {
    let mut text = String::new();
    let read = if file == Path::new("-") {
        std::io::stdin().read_to_string(&mut text)
    } else {
        std::fs::File::open(file).and_then(|mut file| file.read_to_string(&mut text))
    };
    read.map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
    access_token(&text)
}
