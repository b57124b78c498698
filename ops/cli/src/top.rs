//! `tenure top`: a live view of the whole platform in the terminal.
//! The terminal is always restored, even after a signal, an error or a panic.

mod samples;
mod scrape;
mod screen;
mod table;
mod view;

use std::io::{IsTerminal, stdout};
use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context, anyhow};
use clap::{Args, value_parser};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tokio::sync::mpsc::channel;

use self::scrape::Scraper;
use self::screen::{KeyOutcome, Screen};
use self::view::View;
use crate::api_client::ApiArguments;
use crate::output::Output;

#[derive(Args)]
pub struct Arguments {
    /// Print all tables once and exit. This is the default if stdout is not a terminal, and with --output json.
    #[arg(long)]
    once: bool,
    /// Seconds between two scrapes.
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = value_parser!(u64).range(1..=3600))]
    interval: u64,
    /// File with a token for the metrics of the processes. Needed only for one of version 0.1 that has a `token_file`.
    #[arg(long, value_name = "FILE")]
    metrics_token_file: Option<PathBuf>,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let output = arguments.api.output();
    let interval = Duration::from_secs(arguments.interval);
    let mut scraper = Scraper::new(arguments.api.connect()?, arguments.metrics_token_file.as_deref())?;
    // Rates need two scrapes.
    scraper.scrape();
    let mut next_view = move || {
        thread::sleep(interval);
        scraper.scrape()
    };
    if arguments.once || output == Output::Json || !stdout().is_terminal() {
        let view = next_view();
        return output.show(&view.json(), || view.text());
    }
    let runtime = runtime::start()?;
    let shown = runtime.block_on(show(next_view));
    shown.or_hint("tenure top --once needs no terminal")
}

/// Draws each view and handles keys, until a key or a signal ends the command.
async fn show(mut next_view: impl FnMut() -> View + Send + 'static) -> anyhow::Result<()> {
    let mut stop = StopSignals::listen().map_err(|failure| anyhow!(failure.message()))?;
    let mut screen = Screen::new(env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()));
    let mut terminal = Restored(ManuallyDrop::new(ratatui::try_init()?));
    let (view_sender, mut views) = channel(1);
    thread::spawn(move || while view_sender.blocking_send(next_view()).is_ok() {});
    // A separate thread, because crossterm never returns when the terminal is gone.
    let (event_sender, mut events) = channel(1);
    thread::spawn(move || while event::read().is_ok_and(|event| event_sender.blocking_send(event).is_ok()) {});
    loop {
        terminal.0.draw(|frame| screen.draw(frame))?;
        tokio::select! {
            () = stop.next() => return Ok(()),
            view = views.recv() => screen.update(view.context("the thread that scrapes has ended")?),
            event = events.recv() => {
                if let Event::Key(key) = event.context("could not read keys")? && screen.handle_key(key) == KeyOutcome::Quit {
                    return Ok(());
                }
            }
        }
    }
}

/// Terminal that is restored when this is dropped. ratatui's own functions for that panic if the terminal is gone.
struct Restored(ManuallyDrop<DefaultTerminal>);

impl Drop for Restored {
    fn drop(&mut self) {
        let _ = self.0.show_cursor();
        let _ = ratatui::try_restore();
    }
}
