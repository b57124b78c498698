//! Progress of the demo. A terminal shows live figures on its alternate screen, which is left when this value is dropped.
//! Otherwise each event is a line on stderr.

use std::cell::RefCell;
use std::env;
use std::io::{self, IsTerminal};

use rustix::termios::tcgetwinsize;
use tenure_cli::output::{Output, print_verbatim, say};

/// Switches to the alternate screen, hides the cursor, and clips long lines.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// Number of events below the figures.
const EVENTS_SHOWN: usize = 4;

pub(super) struct Screen {
    is_live: bool,
    events: RefCell<Vec<String>>,
}

impl Screen {
    pub(super) fn open(output: Output) -> Self {
        let is_capable = io::stdout().is_terminal() && env::var_os("TERM").is_none_or(|name| name != "dumb");
        let screen = Self {
            is_live: is_capable && output == Output::Table,
            events: RefCell::default(),
        };
        screen.write(|| ENTER.to_owned());
        screen
    }

    pub(super) fn tell(&self, event: String) {
        if !self.is_live {
            say(&event);
        }
        self.events.borrow_mut().push(event);
    }

    /// Replaces the content of the screen.
    pub(super) fn draw(&self, figures: impl FnOnce() -> String) {
        self.write(|| {
            let events = self.events.borrow();
            let frame = figures() + "\n" + &events[events.len().saturating_sub(EVENTS_SHOWN)..].join("\n");
            let rows = tcgetwinsize(io::stdout()).ok().map(|size| usize::from(size.ws_row));
            let lines = frame.lines().take(rows.filter(|rows| *rows > 0).unwrap_or(usize::MAX));
            // Overwrites the lines, and clears only their rest. Clearing all first would flicker.
            format!("\x1b[H{}\x1b[J", Vec::from_iter(lines).join("\x1b[K\n"))
        });
    }

    fn write(&self, text: impl FnOnce() -> String) {
        if self.is_live {
            // A closed terminal sends a signal, which ends the demo.
            drop(print_verbatim(&text()));
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.write(|| LEAVE.to_owned());
    }
}
