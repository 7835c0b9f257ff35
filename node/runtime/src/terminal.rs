//! Sets the window size of terminals.

use std::os::fd::AsFd;

use rustix::termios::{Winsize, tcsetwinsize};

use crate::exec::TerminalSize;

/// The size of a terminal until the client reports its own.
pub(crate) const DEFAULT_TERMINAL_SIZE: TerminalSize = TerminalSize { rows: 24, columns: 80 };

/// Resizes a terminal. Sizes with zero rows or columns are ignored, because programs may divide by
/// them.
pub(crate) fn resize(terminal: impl AsFd, TerminalSize { rows, columns }: TerminalSize) {
    if rows > 0 && columns > 0 {
        // This fails only if the terminal has been closed.
        let _ = tcsetwinsize(terminal, Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 });
    }
}
