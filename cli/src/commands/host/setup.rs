//! `cluster setup`: the hidden command that `node add`, `init HOST` and `uninstall` run on a host.

use crate::print;
use crate::render::error;

/// Handles requests from standard input until it is closed, and exits.
pub(crate) async fn run() -> ! {
    if let Err(failure) = cluster_install::serve(error::message_and_causes).await {
        print::failure(&failure);
    }
    // A read of standard input cannot be cancelled, and the async runtime would wait for it.
    std::process::exit(0)
}
