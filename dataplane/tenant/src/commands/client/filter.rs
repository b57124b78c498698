//! Filters of CLIENT LIST and CLIENT KILL, as in Valkey 9. A connection is selected if all of them match.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::{CommandError, DatabaseNumber};

use crate::client::Client;
use crate::commands::argument::{integer, is, one_of, to_text};
use crate::session::{SessionCall, SessionError};

/// Flags that connections to Valkey can have.
const KNOWN_FLAGS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

/// Filters that have no form with `NOT-`.
const ONLY_POSITIVE: [&str; 3] = ["idle", "maxage", "skipme"];

type Filter<'a> = Box<dyn Fn(&Client) -> bool + 'a>;

/// Returns the connections that the arguments select, ordered by ID. `skips_caller`: the default of SKIPME.
pub(super) fn select(call: &SessionCall<'_, '_>, skips_caller: bool) -> Result<Vec<Rc<Client>>, SessionError> {
    // A repeated filter replaces the earlier one, so their number is small.
    let mut filters = BTreeMap::from([(("skipme".to_owned(), true), skip_caller(call, skips_caller))]);
    let mut ids: BTreeMap<bool, BTreeSet<u64>> = BTreeMap::new();
    let mut words = call.args.from(2).iter().peekable();
    while let Some(option) = words.next() {
        let option = to_text(option).to_ascii_lowercase();
        let negated = option.strip_prefix("not-").filter(|name| !ONLY_POSITIVE.contains(name));
        let (name, is_wanted) = (negated.unwrap_or(&option), negated.is_none());
        let value = words.next().ok_or(CommandError::Syntax)?;
        if name == "id" {
            let more = std::iter::from_fn(|| words.next_if(|word| integer(word).is_ok()));
            for word in std::iter::once(value).chain(more) {
                let id = positive("client-id", integer(word).map_err(|_| CommandError::Syntax)?)?;
                ids.entry(is_wanted).or_default().insert(id);
            }
        } else {
            filters.insert((name.to_owned(), is_wanted), filter(call, name, value)?);
        }
    }
    let mut clients = call.replica.frontend.clients.list();
    clients.retain(|client| {
        ids.iter()
            .all(|(is_wanted, ids)| ids.contains(&client.id) == *is_wanted)
            && filters
                .iter()
                .all(|((_, is_wanted), matches)| matches(client) == *is_wanted)
    });
    Ok(clients)
}

fn filter<'a>(call: &SessionCall<'_, '_>, name: &str, value: &'a [u8]) -> Result<Filter<'a>, SessionError> {
    let now = call.turn.now();
    let number =
        || integer(value).map_err(|_| CommandError::invalid(format!("{name} is not an integer or out of range")));
    let seconds = || positive(name, number()?).map(Duration::from_secs);
    Ok(match name {
        "addr" => Box::new(move |client| client.address.to_string().as_bytes() == value),
        "laddr" => Box::new(move |client| client.local_address.to_string().as_bytes() == value),
        "ip" => Box::new(move |client| client.address.ip().to_string().as_bytes() == value),
        // As in Valkey, a connection without a name matches none.
        "name" | "lib-name" | "lib-ver" if value.is_empty() => Box::new(|_| false),
        "name" => Box::new(move |client| *client.info.borrow().name == *value),
        "lib-name" => Box::new(move |client| *client.info.borrow().library_name == *value),
        "lib-ver" => Box::new(move |client| *client.info.borrow().library_version == *value),
        "skipme" => skip_caller(call, one_of(value, "yes", "no")?),
        "maxage" => {
            let age = seconds()?;
            Box::new(move |client| now.elapsed_since(client.since) >= age)
        }
        "idle" => {
            let idle = seconds()?;
            Box::new(move |client| now.elapsed_since(client.last_active.get()) >= idle)
        }
        "db" => {
            let database = u64::try_from(number()?).ok().and_then(DatabaseNumber::new);
            let database = database.ok_or(CommandError::invalid("DB number should be between 0 and 15"))?;
            Box::new(move |client| client.info.borrow().database == database)
        }
        "type" => {
            let wanted = Type::parse(value)?;
            Box::new(move |client| Type::of(client) == wanted)
        }
        "user" => {
            if call.replica.cluster().users.get(value).is_none() {
                return Err(SessionError::NoSuchUser { name: to_text(value) });
            }
            Box::new(move |client| client.user_name().as_bytes() == value)
        }
        "flags" => {
            let wanted = letters(name, value, KNOWN_FLAGS)?;
            Box::new(move |client| wanted.is_subset(&client.flags().bytes().collect()))
        }
        "capa" => {
            let is_any = letters(name, value, b"r")?.is_empty();
            Box::new(move |client| is_any || client.info.borrow().follows_redirects)
        }
        _ => return Err(CommandError::Syntax.into()),
    })
}

fn skip_caller(call: &SessionCall<'_, '_>, skips: bool) -> Filter<'static> {
    let caller = call.client.id;
    Box::new(move |client| !skips || client.id != caller)
}

fn positive(name: &str, number: i64) -> Result<u64, CommandError> {
    let number = u64::try_from(number).ok().filter(|number| *number > 0);
    number.ok_or_else(|| CommandError::invalid(format!("{name} should be greater than 0")))
}

/// Returns the letters of a value, which must all be known.
fn letters(name: &str, value: &[u8], known: &[u8]) -> Result<BTreeSet<u8>, CommandError> {
    if value.len() > known.len() || value.iter().any(|letter| !known.contains(letter)) {
        let error = format!("Unknown {name} found in the provided filter: {}", to_text(value));
        return Err(CommandError::invalid(error));
    }
    Ok(value.iter().copied().collect())
}

/// Type of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    /// Connection of no other type.
    Normal,
    /// Client with a subscription.
    PubSub,
    /// Link of another replica.
    Replica,
    /// No connection has this type, because replicas read the log.
    Master,
}

impl Type {
    pub(super) fn of(client: &Client) -> Self {
        match &*client.info.borrow() {
            info if info.is_link => Self::Replica,
            info if info.subscriptions != [0; 3] => Self::PubSub,
            _ => Self::Normal,
        }
    }

    fn parse(name: &[u8]) -> Result<Self, SessionError> {
        let types = [
            ("normal", Self::Normal),
            ("pubsub", Self::PubSub),
            ("replica", Self::Replica),
            ("slave", Self::Replica),
            ("primary", Self::Master),
            ("master", Self::Master),
        ];
        let found = types
            .into_iter()
            .find_map(|(known, kind)| is(name, known).then_some(kind));
        found.ok_or_else(|| SessionError::UnknownClientType { name: to_text(name) })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::commands::harness::Server;

    #[test]
    fn all_filters_must_match() {
        let mut server = Server::new();
        server.clock.advance(Duration::from_secs(5));
        server
            .connect(8, "127.0.0.8:50008")
            .set_user(server.replica.cluster().users.get(b"alice").cloned());
        server.connect(9, "127.0.0.9:50009").info.borrow_mut().subscriptions = [1, 0, 0];
        server.replica.renew_for_tests();
        for line in [
            "CLIENT SETNAME me",
            "CLIENT SETINFO lib-name py",
            "CLIENT CAPA redirect",
            "SELECT 3",
        ] {
            server.check(&[(line, "OK")]);
        }
        for (filters, expected) in [
            ("", "7 8 9"),
            ("ID 9 7 9 100", "7 9"),
            ("ID 7 ID 8 NOT-ID 8", "7"),
            ("ID 7 8 user alice", "8"),
            ("NOT-USER alice SKIPME yes", "9"),
            ("TYPE pubsub", "9"),
            ("TYPE pubsub TYPE normal", "7 8"),
            ("FLAGS P", "9"),
            ("FLAGS PN", ""),
            ("NOT-FLAGS N", "9"),
            ("ADDR 127.0.0.8:50008 LADDR 127.0.0.1:7001", "8"),
            ("NOT-IP 127.0.0.8", "7 9"),
            ("NAME me LIB-NAME py NOT-LIB-VER 1 DB 3 CAPA r", "7"),
            ("NOT-CAPA r NOT-DB 3", "8 9"),
            ("MAXAGE 5 IDLE 5", "7"),
            ("MAXAGE 6", ""),
            ("NAME \"\"", ""),
        ] {
            let reply = server.run(&format!("CLIENT LIST {filters}"));
            let ids: Vec<_> = reply.lines().map(|line| &line[3..4]).collect();
            assert_eq!(ids.join(" "), expected, "{filters}");
        }
    }

    #[test]
    fn a_wrong_filter_closes_no_connection() {
        let mut server = Server::new();
        let other = server.connect(8, "127.0.0.1:50008");
        for (filter, error) in [
            ("ID", "syntax error"),
            ("ID a", "syntax error"),
            ("NOT-ID 1 0", "client-id should be greater than 0"),
            ("TYPE foo", "Unknown client type 'foo'"),
            ("USER foo", "No such user 'foo'"),
            ("SKIPME foo", "syntax error"),
            ("NOT-IDLE 1", "syntax error"),
            ("MAXAGE x", "maxage is not an integer or out of range"),
            ("IDLE 0", "idle should be greater than 0"),
            ("DB 16", "DB number should be between 0 and 15"),
            ("FLAGS NZ", "Unknown flags found in the provided filter: NZ"),
            ("foo bar", "syntax error"),
        ] {
            let reply = server.run(&format!("CLIENT KILL TYPE normal {filter}"));
            assert_eq!(reply, format!("(error) ERR {error}"));
        }
        assert_eq!(other.must_end(), None);
    }
}
