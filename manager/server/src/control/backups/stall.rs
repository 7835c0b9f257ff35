//! Watches a user's command in an operation. It is listed as a problem while it shows no progress, and it is
//! given up if the user corrects it meanwhile.

use std::time::Duration;

use cluster_api::ApiError;
use cluster_decide::queries::backup_policy::Policies;
use cluster_decide::reports::alerts::StalledCommand;
use cluster_state::View;
use cluster_types::NamedKind;
use cluster_types::backup::DumpCommands;

use super::failed;
use super::run::{Run, STALL_TIMEOUT};

/// How long a command may show no progress before it is listed.
const GRACE_PERIOD: Duration = Duration::from_secs(60);
/// The setting of the one command that can make progress without end.
pub(super) const DUMP_COMMAND: &str = "dump.command";
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Removes an operation from the list of stalled commands when it is dropped.
struct Listing<'r>(&'r Run);

impl Drop for Listing<'_> {
    fn drop(&mut self) {
        self.0.control.core.readings().stalls.remove(&self.0.id());
    }
}

/// Performs `work`, which runs the command that the `x-backup` of a volume had under the key `setting` in `planned`.
pub(super) async fn watch<T>(
    run: &Run,
    planned: &View,
    (volume, setting): (&str, &'static str),
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    run.activity(format!("running the `{setting}` of volume {volume}"));
    tokio::select! {
        outcome = work => outcome,
        reason = until_given_up(run, planned, volume, setting) => Err(failed(format!("the `{setting}` {reason}"))),
    }
}

/// Returns whether the user has changed the commands of a volume since `planned`.
pub(super) fn is_corrected(run: &Run, planned: &View, volume: &str) -> bool {
    commands(planned, volume) != commands(&run.view(), volume)
}

/// Returns the end of the sentence that says why the command is given up.
async fn until_given_up(run: &Run, planned: &View, volume: &str, setting: &'static str) -> String {
    let (core, _listing) = (&run.control.core, Listing(run));
    let started = core.clock.now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (now, progressed) = (core.clock.now(), run.progressed());
        let is_stalled = now.since(progressed) >= GRACE_PERIOD;
        let is_long_dump = setting == DUMP_COMMAND && now.since(started) >= GRACE_PERIOD;
        if is_stalled && is_corrected(run, planned, volume) {
            return "showed no progress, and was then changed or removed".to_owned();
        }
        if is_long_dump && dump_command(planned, volume) != dump_command(&run.view(), volume) {
            return "was changed or removed before it had ended".to_owned();
        }
        if now.since(progressed) >= STALL_TIMEOUT {
            return format!("showed no progress for {} minutes", STALL_TIMEOUT.as_secs() / 60);
        }
        let (since, deadline) = if is_stalled { (progressed, Some(progressed.plus(STALL_TIMEOUT))) } else { (started, None) };
        match is_stalled || is_long_dump {
            true => core.readings().stalls.insert(run.id(), StalledCommand { volume: volume.to_owned(), setting, since, deadline }),
            false => core.readings().stalls.remove(&run.id()),
        };
    }
}

fn dump_command(view: &View, volume: &str) -> Option<Vec<String>> {
    Some(commands(view, volume)?.0?.command)
}

fn commands(view: &View, volume: &str) -> Option<(Option<DumpCommands>, Option<Vec<String>>)> {
    let settings = Policies::of(view).volume(view.named_by_name(NamedKind::Volume, volume)?).settings;
    Some((settings.dump, settings.verify_command))
}
