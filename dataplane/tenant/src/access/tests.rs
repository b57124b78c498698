//! Permissions on every path by which a command runs, and connections of users that change. The comparison with Valkey and changes by
//! the control plane are in the tests of the program `tenure`.

use std::collections::BTreeSet;
use std::sync::Arc;

use tenure_compat::{Generator, Script, seeds};
use tenure_engine::command::{Arity, Flags};
use tenure_engine::testing::TextReply;
use tenure_engine::{DatabaseNumber, OwnedArgs, Protocol};
use tenure_types::{ClientCertificates, User, WallTime};
use tokio::net::TcpStream;

use crate::commands::harness::Server;
use crate::commands::{VOCABULARY, table};
use crate::layout::ClusterLayout;
use crate::layout::Users;
use crate::messages::Reason;
use crate::session::{Found, Registered};
use crate::testing::plugins::FakePlugin;
use crate::testing::{Peer, Served, cluster, eval, request, serve, until};

const NO_KEY: &str = "-NOPERM No permissions to access a key\r\n";
const LOGIN_FAILED: &str =
    "-NOAUTH Authentication required. The last login of this connection has failed: log in again\r\n";

fn pipeline(requests: &[&str]) -> Vec<u8> {
    requests.iter().flat_map(|text| request(text)).collect()
}

fn ann(rules: &str) -> User {
    let rules = "on >secret".split(' ').chain(rules.split(' ')).map(str::as_bytes);
    let blank = User::blank("ann".to_owned(), Some(WallTime::from_unix_millis(1)));
    blank.with_rules(rules, VOCABULARY).unwrap()
}

fn users(ann: Option<User>) -> Users {
    Users::new(
        Vec::from_iter(ann.into_iter().chain([User::new(User::DEFAULT, None)])),
        None,
    )
}

/// Serves a cluster with a plugin. Returns connections of `default` and of a user with these rules.
async fn start(rules: &str) -> (Served, Peer<TcpStream>, Peer<TcpStream>) {
    let served = serve(ClusterLayout {
        users: users(Some(ann(rules))),
        plugins: vec![FakePlugin::new("t2", "1.0.0").layout()],
        ..cluster()
    })
    .await;
    let (admin, ann) = (served.connect().await, log_in(&served).await);
    (served, admin, ann)
}

async fn log_in(served: &Served) -> Peer<TcpStream> {
    let mut peer = served.connect().await;
    peer.ask("AUTH ann secret", "+OK\r\n").await;
    peer
}

fn change(served: &Served, users: Users) {
    let cluster = ClusterLayout::clone(&served.replica.cluster());
    served
        .replica
        .topology()
        .set_layout(Arc::new(ClusterLayout { users, ..cluster }));
    served.replica.apply_limits();
}

async fn line(peer: &mut Peer<TcpStream>, request: Vec<u8>) -> String {
    peer.send(request).await;
    peer.skip_until("\r\n").await
}

#[tokio::test(flavor = "local")]
async fn no_command_runs_without_its_permission_alone_or_in_a_transaction_or_a_script() {
    let (served, _, mut queued) = start("~* &* +@all").await;
    for spec in table()
        .specs()
        .into_iter()
        .filter(|spec| !spec.flags.has(Flags::NO_AUTH))
    {
        let (Arity::Exactly(len) | Arity::AtLeast(len)) = spec.arity;
        let mut words = Vec::from_iter(spec.name.split('|'));
        words.resize(len, "1");
        if !matches!(
            table().find(words[0].as_bytes(), words.get(1).map(|word| word.as_bytes())),
            Found::Command(_)
        ) {
            continue;
        }
        let (name, sent) = (spec.name, request(&words.join(" ")));
        let is_queued = !spec.flags.has(Flags::NOT_QUEUED) && !spec.flags.has(Flags::NO_MULTI);
        if is_queued {
            change(&served, users(Some(ann("~* &* +@all"))));
            queued.ask("MULTI", "+OK\r\n").await;
            assert_eq!(line(&mut queued, sent.clone()).await, "+QUEUED\r\n", "{name}");
        }
        change(&served, users(Some(ann(&format!("~* &* +@all -{name}")))));
        if is_queued {
            queued.ask("EXEC", "*1\r\n-NOPERM ACLs rules changed").await;
            queued.skip_until("\r\n").await;
        }
        let denied = format!("User ann has no permissions to run the '{name}' command");
        assert!(line(&mut queued, sent).await.contains(&denied), "{name}");
        if !spec.flags.has(Flags::NOSCRIPT) {
            let reply = line(&mut queued, eval(&format!("redis.call('{}')", words.join("','")))).await;
            assert!(reply.contains(&denied), "{name}: {reply}");
        }
    }
}

/// Permissions are checked by the spec of a command. So a key or a database that the spec doesn't name would be open to everybody.
#[tokio::test(flavor = "local")]
async fn a_command_looks_only_at_the_keys_and_databases_that_its_spec_names() {
    let served = serve(ClusterLayout {
        users: users(None),
        ..cluster()
    })
    .await;
    let mut admin = served.connect().await;
    admin
        .send([request("COMMAND"), request("ECHO end-of-table")].concat())
        .await;
    let generator = Generator::for_replay(admin.skip_until("end-of-table").await.as_bytes()).unwrap();
    for seed in seeds(10).unwrap() {
        let server = Server::of(cluster());
        let script = Script::parse("random", &generator.sequence(seed).concat()).unwrap();
        for words in script.words() {
            let args = OwnedArgs::from_iter(words);
            let args = args.as_args();
            let Found::Command(Registered::Engine(command)) = server.table.find(&args[0], args.get(1)) else {
                continue;
            };
            let spec = command.spec;
            if !spec.arity.allows(args.len())
                || spec.option_keys.is_some_and(|find| find(args).pattern_option.is_some())
            {
                continue;
            }
            let (mut turn, mut permitted) = (server.replica.begin_turn(), BTreeSet::new());
            let named = spec.databases(args).named.into_iter().map(|(_, database)| database);
            for database in named.chain([DatabaseNumber::FIRST]) {
                turn.image().select(database);
                spec.visit_keys(args, |at, _| {
                    permitted.extend(args.get(at).map(|key| turn.image().keyspace().position(key)))
                });
            }
            turn.image().forget_lookups();
            let _ = turn.run(command, args, &mut TextReply::new(Protocol::Resp2));
            let is_about_keys = !spec.keys.is_empty();
            let stray = turn
                .image()
                .lookups()
                .keys
                .iter()
                .find(|key| is_about_keys && !permitted.contains(key));
            assert_eq!(
                stray,
                None,
                "TENURE_SEED={seed}: {:?}",
                Vec::from_iter(args.iter().map(String::from_utf8_lossy))
            );
        }
    }
}

#[tokio::test(flavor = "local")]
async fn a_consumer_with_the_name_of_a_keyword_hides_no_key_from_the_check() {
    let (_served, mut admin, mut ann) = start("~streams +@all").await;
    admin.ask("XGROUP CREATE secret g 0 MKSTREAM", "+OK\r\n").await;
    ann.ask(
        "XREADGROUP COUNT 9 GROUP g STREAMS streams secret >",
        "-ERR syntax error\r\n",
    )
    .await;
}

#[tokio::test(flavor = "local")]
async fn a_plugin_can_do_only_what_its_client_may_and_changes_nothing_otherwise() {
    let (served, mut admin, mut ann) = start("~a +t2.put +t2.read +t2.run +get +incr").await;
    ann.ask(
        "T2.NOOP",
        "-NOPERM User ann has no permissions to run the 't2.noop' command\r\n",
    )
    .await;
    ann.ask("T2.READ b", NO_KEY).await;
    ann.ask("T2.READ a", "$-1\r\n").await;
    let denied =
        |name| format!("-NOPERM ACL failure in plugin: User ann has no permissions to run the '{name}' command\r\n");
    ann.ask("T2.PUT a 1", &denied("set")).await;
    ann.ask("T2.RUN a INCR a", "$4\r\n:1\r\n\r\n").await;
    ann.ask("T2.RUN a DEL a", &denied("del")).await;
    admin.ask("GET a", "$1\r\n1\r\n").await;
    let log = served.replica.access_log.borrow();
    assert_eq!(
        (log.entries[0].context.name(), &*log.entries[0].object),
        ("module", b"del".as_slice())
    );
}

#[tokio::test(flavor = "local")]
async fn a_blocked_command_is_checked_again_when_it_wakes_and_takes_nothing() {
    let (served, mut admin, mut blocked) = start("~list +@all").await;
    blocked.request("BLPOP list 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    change(&served, users(Some(ann("~other +@all"))));
    admin.ask("RPUSH list a", ":1\r\n").await;
    blocked.expect(NO_KEY).await;
    admin.ask("LLEN list", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn connections_end_with_their_user_even_if_another_gets_its_name() {
    let (served, mut admin, _) = start("+ping").await;
    let recreated = User {
        created_at: Some(WallTime::from_unix_millis(2)),
        ..ann("+ping")
    };
    let expired = User {
        expires_at: Some(served.replica.clock().wall()),
        ..ann("+ping")
    };
    for next in [None, Some(recreated), Some(expired)] {
        change(&served, users(Some(ann("+ping"))));
        let mut peer = log_in(&served).await;
        change(&served, users(Some(ann("off resetpass +ping"))));
        peer.ask("PING", "+PONG\r\n").await;
        change(&served, users(next));
        peer.expect_end().await;
    }
    admin.ask("PING", "+PONG\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn subscribers_and_monitors_end_when_they_lose_what_they_receive() {
    let (served, mut admin, mut monitor) = start("&news &jobs:* +@all").await;
    let (mut news, mut jobs) = (log_in(&served).await, log_in(&served).await);
    news.subscribe("subscribe", "news").await;
    jobs.subscribe("psubscribe", "jobs:*").await;
    monitor.ask("MONITOR", "+OK\r\n").await;
    change(&served, users(Some(ann("&n* &jobs* +@all -monitor"))));
    jobs.expect_end().await;
    monitor.expect_end().await;
    admin.ask("PUBLISH news 1", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn without_a_required_certificate_no_password_is_checked_and_no_user_is_open() {
    let (served, mut open, mut by_password) = start("+ping").await;
    let required = ClientCertificates {
        authorities_pem: String::new(),
        required: true,
    };
    change(
        &served,
        Users::new(vec![ann("+ping"), User::new(User::DEFAULT, None)], Some(required)),
    );
    open.expect_end().await;
    by_password.expect_end().await;
    let mut peer = served.connect().await;
    for sent in ["PING", "AUTH ann secret", "HELLO 3 AUTH ann secret", "AUTH ann wrong"] {
        assert!(line(&mut peer, request(sent)).await.starts_with("-NOAUTH"), "{sent}");
    }
    peer.ask("RESET", "+RESET\r\n").await;
    assert!(line(&mut peer, request("PING")).await.starts_with("-NOAUTH"));
}

#[tokio::test(flavor = "local")]
async fn a_user_without_a_password_accepts_any() {
    let (served, ..) = start("+ping nopass").await;
    for (login, expected) in [("AUTH ann", "+OK"), ("AUTH", "-ERR AUTH <password> called")] {
        let mut peer = served.connect().await;
        let sent = pipeline(&[&format!("{login} 0123456789abcdef"), "PING"]);
        assert!(line(&mut peer, sent).await.starts_with(expected), "{login}");
        peer.expect("+PONG\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn nothing_that_is_pipelined_behind_a_failed_login_runs() {
    let (served, mut admin, _) = start("+@all ~*").await;
    let long = "x".repeat(crate::layout::limit(served.replica.cluster().spec.request_bytes_max));
    let failures: [&[&str]; 11] = [
        &[&format!("AUTH ann {long}")],
        &[&format!("HELLO 2 SETNAME {long} AUTH ann secret")],
        &["AUTH ann wrong"],
        &["AUTH bob secret", "RESET"],
        &["AUTH ann wrong", "AUTH wrong"],
        &["AUTH ann secret surplus"],
        &["AUTH"],
        &["HELLO 2 AUTH ann wrong"],
        &["HELLO 4 AUTH ann secret"],
        &["MULTI", "AUTH ann wrong", "SET card 4111", "EXEC"],
        &["CLIENT REPLY SKIP", "AUTH ann wrong"],
    ];
    for failure in failures {
        let mut peer = log_in(&served).await;
        peer.send(pipeline(&[failure, &["SET card 4111", "LAST"]].concat()))
            .await;
        assert!(peer.skip_until("'LAST'").await.contains(LOGIN_FAILED), "{failure:?}");
        peer.skip_until("\r\n").await;
        // The rest of a long pipeline arrives later.
        peer.ask("SET card 4111", LOGIN_FAILED).await;
        admin.ask("EXISTS card", ":0\r\n").await;
        peer.ask("AUTH ann secret", "+OK\r\n").await;
        peer.ask("PING", "+PONG\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_client_that_has_read_the_error_keeps_its_user_unless_the_login_was_its_first_request() {
    let (served, _, ann) = start("+@all").await;
    for (mut peer, expected) in [(ann, "$3\r\nann\r\n"), (served.connect().await, LOGIN_FAILED)] {
        assert!(
            line(&mut peer, request("AUTH bob wrong"))
                .await
                .starts_with("-WRONGPASS")
        );
        peer.ask("ACL WHOAMI", expected).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_failed_login_holds_its_connection_up_and_no_other() {
    let (served, mut guesser, _) = start("+ping").await;
    let failures = || served.replica.tallies.denials[Reason::Login as usize].get();
    guesser
        .send(pipeline(&[
            "AUTH ann one",
            "AUTH ann two",
            "AUTH default any",
            "ECHO end",
        ]))
        .await;
    until(|| failures() > 0).await;
    tokio::time::pause();
    // While this task is busy, the paused clock stands still.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(failures(), 1);
    tokio::time::resume();
    log_in(&served).await;
    assert_eq!(guesser.skip_until("end\r\n").await.matches("-WRONGPASS").count(), 2);

    // A transaction can't wait, so it gets no further guess.
    guesser
        .send(["MULTI", "AUTH ann secret", "EXEC"].map(request).concat())
        .await;
    guesser.expect("+OK\r\n+QUEUED\r\n*1\r\n-WRONGPASS").await;
    let log = served.replica.access_log.borrow();
    assert_eq!(Vec::from_iter(log.entries.iter().map(|entry| entry.count)), [1, 2]);
}

#[tokio::test(flavor = "local")]
async fn no_rule_unlocks_a_refused_command_and_changes_need_the_control_plane() {
    let (_served, _, mut ann) = start("+@all +shutdown +debug|sleep").await;
    for (sent, expected) in [
        ("SHUTDOWN", "-ERR SHUTDOWN is not for tenants"),
        ("DEBUG SLEEP 0", "-ERR DEBUG is not for tenants"),
        ("ACL SETUSER bob on", "-TRYAGAIN"),
        ("ACL DELUSER bob", "-TRYAGAIN"),
        ("ACL SETUSER bob +nope", "-ERR Error in ACL SETUSER modifier '+nope'"),
    ] {
        let reply = line(&mut ann, request(sent)).await;
        assert!(reply.starts_with(expected), "{sent}: {reply}");
    }
}
