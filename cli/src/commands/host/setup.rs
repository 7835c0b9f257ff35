//! `cluster setup`: the hidden command that `node add`, `init HOST` and `uninstall` run on a host.

use crate::print;
use crate::render::error;

/// Handles requests from standard input until it is closed, and exits.
pub(crate) async fn run() -> ! {
    if let Err(failure) = cluster_install::serve(error::message_and_causes).await {
        print::failure(&failure);
    }
    // Exit directly, because the async runtime would wait for a pending read of standard input,
    // which cannot be canceled.
    std::process::exit(0)
}
