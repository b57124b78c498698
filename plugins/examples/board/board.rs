//! A leaderboard. Each function with `#[command]` is a command that Redis clients can send.

// Sends `println!` and `dbg!` to `tenure plugin logs`.
#[macro_use]
extern crate tenure_sdk;

use tenure_sdk::{Key, Result, call};

/// Adds points to a player, and returns the new rank.
#[command(name = "BOARD.ADD", write)]
fn add(board: Key, player: &str, points: f64) -> Result<Option<u64>> {
    let total: f64 = call(("ZINCRBY", board, points, player))?;
    println!("{player} has {total} points");
    call(("ZREVRANK", board, player))
}

/// Returns the best players with their points: 10, or as many as `count` says.
#[command(name = "BOARD.TOP")]
fn top(board: Key, count: Option<u32>) -> Result<Vec<(String, f64)>> {
    let last = count.unwrap_or(10).checked_sub(1).ok_or("count must be at least 1")?;
    call(("ZRANGE", board, 0, last, "REV", "WITHSCORES"))
}

#[cfg(test)]
mod tests {
    use tenure_sdk::testing::Shard;

    #[test]
    fn the_player_with_the_most_points_is_first() {
        let shard = Shard::new();
        assert_eq!(shard.run("BOARD.ADD b ann 5"), 0);
        assert_eq!(shard.run("BOARD.ADD b bob 3"), 1);
        assert_eq!(shard.run("BOARD.ADD b bob 3"), 0);
        let top: Vec<(String, f64)> = shard.run("BOARD.TOP b 1").to().unwrap();
        assert_eq!(top, [("bob".to_owned(), 6.0)]);
        assert_eq!(shard.run("BOARD.ADD b ann many"), "ERR value is not a valid float");
    }
}
