//! Flags and output of the commands that move replicas.

use clap::Args;
use tenure_admin::Moves;
use tenure_program::failure::Failure;

use crate::api_client::ApiClient;
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{self, Output, Table, say, word};

#[derive(Args)]
pub(super) struct Parallel {
    /// Number of moves in progress at a time, 1 to 32. Default 4.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(1..=32))]
    pub(super) parallel: Option<u8>,
}

#[derive(Args)]
pub(super) struct Moving {
    /// Check the request and list its moves, but change nothing.
    #[arg(long, conflicts_with = "wait")]
    pub(super) dry_run: bool,
    #[command(flatten)]
    waiting: Waiting,
}

impl Moving {
    /// Prints the moves, and waits for them if that was asked for. `incomplete` is printed if the list has not all of them.
    pub(super) fn finish(&self, client: &ApiClient, mut moves: Moves, incomplete: &str) -> Result<(), Failure> {
        if client.output == Output::Table {
            output::print(&table(&moves))?;
        }
        if !moves.is_complete {
            say(incomplete);
        }
        match moves.operation.clone() {
            Some(first) if self.waiting.wait => {
                moves.operation = Some(follow::wait_for_end(client, first, self.waiting.timeout.timeout)?);
            }
            Some(running) => say_how_to_wait(&running),
            None if self.dry_run => say("dry run: nothing was changed"),
            None => {}
        }
        let outcome = moves.operation.as_ref().map_or(Ok(()), follow::outcome);
        outcome.and(client.output.show(&moves, String::new))
    }
}

fn table(moves: &Moves) -> String {
    if moves.moves.is_empty() {
        return "nothing has to move\n".to_owned();
    }
    let mut table = Table::new(&["SHARD", "MOVES", "FROM", "TO"]);
    for next in &moves.moves {
        table.push(&[&next.shard, &word(&next.kind).to_lowercase(), &next.from, &next.to]);
    }
    table.to_string()
}
