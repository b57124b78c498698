//! State that commands leave on a connection, as far as the built-in client has to know it.

use tenure_resp::Value;

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct State {
    /// Selected database. A new connection selects it again.
    pub(super) database: u32,
    /// During a transaction: the database that is selected if it is executed.
    pub(super) transaction: Option<u32>,
    is_watching: bool,
}

impl State {
    /// Returns the state of a new connection.
    pub(super) fn new(database: u32) -> Self {
        Self {
            database,
            ..Self::default()
        }
    }

    /// Whether another connection would serve the next command in the same way.
    pub(super) fn can_move(self) -> bool {
        self == Self::new(self.database)
    }

    /// Returns the state after a command. `name` is in upper case, and `first` is its first argument.
    pub(super) fn after(self, name: &str, first: &str, reply: &Value) -> Self {
        let selected = first.parse().ok().filter(|number| name == "SELECT" && *number < 16);
        match (name, reply, self.transaction) {
            ("EXEC", Value::Array(_), Some(database)) => Self::new(database),
            // Every reply to `EXEC` ends a transaction.
            ("EXEC", _, Some(_)) => Self::new(self.database),
            (_, Value::Error(_), _) => self,
            ("RESET", ..) => Self::new(0),
            ("DISCARD" | "QUIT", ..) | ("UNWATCH", _, None) => Self::new(self.database),
            ("MULTI", ..) => Self {
                transaction: Some(self.database),
                ..self
            },
            (_, _, Some(database)) => Self {
                transaction: Some(selected.unwrap_or(database)),
                ..self
            },
            ("WATCH", ..) => Self {
                is_watching: true,
                ..self
            },
            _ => Self {
                database: selected.unwrap_or(self.database),
                ..self
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_without_transaction_and_watch_can_move_and_it_keeps_its_database() {
        // `!` marks an error reply, and `?` a null reply.
        for (commands, database, can_move) in [
            ("SELECT 3,GET 5", 3, true),
            ("SELECT 3,!SELECT 4", 3, true),
            ("SELECT 3,RESET", 0, true),
            ("WATCH a,GET a,!EXEC", 0, false),
            ("WATCH a,UNWATCH", 0, true),
            ("WATCH a,MULTI,UNWATCH,!NOSUCH", 0, false),
            ("MULTI,SELECT 3,SELECT 99,GET 5,EXEC", 3, true),
            ("WATCH a,MULTI,SELECT 3,?EXEC", 0, true),
            ("MULTI,SELECT 3,DISCARD", 0, true),
            ("MULTI,SELECT 3,!EXEC x", 0, true),
        ] {
            let state = commands.split(',').fold(State::new(0), |state, command| {
                let reply = match &command[..1] {
                    "!" => Value::Error("ERR".into()),
                    "?" => Value::Null,
                    _ => Value::Array(Vec::new()),
                };
                let command = command.trim_start_matches(['!', '?']);
                let (name, first) = command.split_once(' ').unwrap_or((command, ""));
                state.after(name, first, &reply)
            });
            assert_eq!((state.database, state.can_move()), (database, can_move), "{commands}");
        }
    }
}
