//! Line `ready` on stdout, which tells the parent process that this one serves.

use std::io::{self, Write};

/// Prints the line.
pub fn print() {
    // If stdout is closed, nobody waits for the line.
    let mut out = io::stdout();
    let _ = writeln!(out, "ready").and_then(|()| out.flush());
}
