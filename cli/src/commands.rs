//! The command implementations, with one module per command and one submodule per subcommand. The
//! `batch` module supports commands that take several objects.

pub(crate) mod adopt;
pub(crate) mod alerts;
pub(crate) mod attach;
pub(crate) mod backup;
pub(crate) mod backup_target;
pub(crate) mod batch;
pub(crate) mod ca;
pub(crate) mod certificate;
pub(crate) mod ci;
pub(crate) mod commit;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod context;
pub(crate) mod cp;
pub(crate) mod dashboard;
pub(crate) mod dial;
pub(crate) mod doctor;
pub(crate) mod env;
pub(crate) mod events;
pub(crate) mod exec;
#[cfg_attr(not(feature = "daemon"), path = "commands/client_only.rs")]
pub(crate) mod host;
pub(crate) mod image;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod join_token;
pub(crate) mod leave;
pub(crate) mod login;
pub(crate) mod logout;
pub(crate) mod logs;
pub(crate) mod man_pages;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod notify;
pub(crate) mod port_forward;
pub(crate) mod ps;
pub(crate) mod rebalance;
pub(crate) mod recover;
pub(crate) mod registry;
pub(crate) mod requests;
pub(crate) mod restart;
pub(crate) mod rollout;
pub(crate) mod route;
pub(crate) mod run;
pub(crate) mod secret;
pub(crate) mod service;
pub(crate) mod stack;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod system;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod uninstall;
pub(crate) mod unlock;
pub(crate) mod unlock_key;
pub(crate) mod update;
pub(crate) mod upgrade;
pub(crate) mod versioned_file;
pub(crate) mod volume;
pub(crate) mod what_if;
pub(crate) mod why;

/// Returns the error for an action that needs the full binary.
#[cfg(not(feature = "node"))]
pub(crate) fn unavailable(action: &str) -> cluster_client::Failure {
    let kind = if cfg!(feature = "daemon") { "demo" } else { "client-only" };
    cluster_client::Failure::usage(format!("the {kind} binary cannot {action}")).fix("use the full binary on a Linux host")
}
