//! The `cluster` binary. Parses the command line, runs one command, prints any error and sets the
//! exit code.

mod allocator;
mod arguments;
mod backup_file;
mod command_line;
mod commands;
mod consent;
mod contexts;
mod dashboard;
mod detach;
mod docker;
mod help;
mod live;
mod print;
mod project;
mod release;
mod render;
mod setup;
mod short_file;
mod spec;
mod suggest;
mod target;
mod terminal;
mod upgrade;
mod usage;
mod watch;

use std::collections::BTreeMap;
use std::process::ExitCode;

use cluster_client::{Client, Exit, Failure};

use crate::arguments::{Arguments, Command};
use crate::project::Project;
use crate::target::TargetSelection;

fn main() -> ExitCode {
    if let Some(code) = commands::host::run_helper_process() {
        return code;
    }
    let (arguments, parser, matches) = match Arguments::from_command_line(&BTreeMap::new()) {
        Ok(parsed) => parsed,
        Err(error) => return usage::report(&error),
    };
    match run(arguments, (parser, matches)) {
        Ok(exit) => ExitCode::from(exit.code()),
        Err(failure) => report_failure(&failure),
    }
}

/// Prints an error and returns its exit code.
fn report_failure(failure: &Failure) -> ExitCode {
    // The exit code of a program in a container is passed through without an error message.
    if !matches!(failure.exit, Exit::Done | Exit::Program(_)) {
        print::failure(failure);
    }
    ExitCode::from(failure.exit.code())
}

/// Runs the command. Connects to the daemon or manager first if the command needs a client.
fn run(arguments: Arguments, parsed: (clap::Command, clap::ArgMatches)) -> Result<Exit, Failure> {
    arguments.check()?;
    let (selection, identity) = (arguments.target_selection()?, arguments.identity);
    let target = |selection: TargetSelection| selection.target(identity.as_deref());
    match arguments.command {
        Command::Host(command) => {
            // The daemon runs for a long time, and should not keep the parser in memory.
            drop(parsed);
            #[cfg(feature = "node")]
            allocator::use_mimalloc();
            command.run()?;
        }
        Command::Completions(completions) => completions.run()?,
        Command::ManPages(pages) => pages.run()?,
        Command::Context(context) => context.run(&selection, identity.as_deref())?,
        Command::Config(config) if config.prints_compose_file() => config.print()?,
        Command::Dashboard(dashboard) => runtime()?.block_on(dashboard.run(|| target(selection)))?,
        Command::Dial => runtime()?.block_on(commands::dial::run(selection))?,
        Command::Uninstall(uninstall) => runtime()?.block_on(uninstall.run())?,
        Command::Init(init) if init.machine.is_some() => runtime()?.block_on(init.run_remote())?,
        command => {
            return runtime()?.block_on(async {
                let client = Client::open(&target(selection)?, print::status).await?;
                let names = Project::expand_arguments(&client, &parsed.0, &parsed.1).await;
                let parse_again = || Arguments::from_command_line(&names).map_err(|error| Failure::usage(error.to_string()));
                let command = if names.is_empty() { command } else { parse_again()?.0.command };
                match run_with_client(command, &client).await {
                    Ok(()) => Ok(client.exit()),
                    Err(failure) => Err(client.add_worker_hint(failure).await),
                }
            });
        }
    }
    Ok(Exit::Done)
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

async fn run_with_client(command: Command, client: &Client) -> Result<(), Failure> {
    match command {
        Command::Init(init) => init.run(client).await,
        Command::Join(join) => join.run(client).await,
        Command::Leave(leave) => leave.run(client).await,
        Command::Backup(backup) => backup.run(client).await,
        Command::Recover(recover) => recover.run(client).await,
        Command::JoinToken(token) => token.run(client).await,
        Command::Update(update) => update.run(client).await,
        Command::Unlock(unlock) => unlock.run(client).await,
        Command::UnlockKey(key) => key.run(client).await,
        Command::Ca(ca) => ca.run(client).await,
        Command::Status(status) => status.run(client).await,
        Command::Alerts(alerts) => alerts.run(client).await,
        Command::Notify(notify) => notify.run(client).await,
        Command::Adopt(adopt) => adopt.run(client).await,
        Command::Doctor(doctor) => doctor.run(client).await,
        Command::Upgrade(upgrade) => upgrade.run(client).await,
        Command::Node(node) => node.run(client).await,
        Command::Service(service) => service.run(client).await,
        Command::Rollout(rollout) => rollout.run(client).await,
        Command::Requests(requests) => requests.run(client).await,
        Command::Why(why) => why.run(client).await,
        Command::Events(events) => events.run(client).await,
        Command::WhatIf(what_if) => what_if.run(client).await,
        Command::Rebalance(rebalance) => rebalance.run(client).await,
        Command::Scale(scale) => scale.run(client).await,
        Command::Top(top) => top.run(client).await,
        Command::Stats(stats) => stats.run(client).await,
        Command::Exec(exec) => exec.run(client).await,
        Command::Attach(attach) => attach.run(client).await,
        Command::Cp(cp) => cp.run(client).await,
        Command::Commit(commit) => commit.run(client).await,
        Command::PortForward(forward) => forward.run(client).await,
        Command::Network(network) => network.run(client).await,
        Command::Route(route) => route.run(client).await,
        Command::Certificate(certificate) => certificate.run(client).await,
        Command::Deploy(deploy) => deploy.run(client).await,
        Command::Up(up) => up.run(client).await,
        Command::History(history) => history.run(client).await,
        Command::Rollback(rollback) => rollback.run(client).await,
        Command::Env(env) => env.run(client).await,
        Command::Ci(ci) => ci.run(client).await,
        Command::Ps(ps) => ps.run(client).await,
        Command::Restart(restart) => restart.run(client).await,
        Command::Run(run) => run.run(client).await,
        Command::Plan(plan) => plan.run(client).await,
        Command::Down(down) => down.run(client).await,
        Command::Logs(logs) => logs.run(client).await,
        Command::Stack(stack) => stack.run(client).await,
        Command::Secret(secret) => secret.run(client).await,
        Command::Volume(volume) => volume.run(client).await,
        Command::BackupTarget(target) => target.run(client).await,
        Command::Config(config) => config.run(client).await,
        Command::Token(token) => token.run(client).await,
        Command::Image(image) => image.run(client).await,
        Command::Login(login) => login.run(client).await,
        Command::Logout(logout) => logout.run(client).await,
        Command::Registry(registry) => registry.run(client).await,
        Command::System(system) => system.run(client).await,
        Command::Host(_)
        | Command::Completions(_)
        | Command::ManPages(_)
        | Command::Context(_)
        | Command::Dashboard(_)
        | Command::Dial
        | Command::Uninstall(_) => Ok(()),
    }
}
