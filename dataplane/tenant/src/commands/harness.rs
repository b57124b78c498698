//! Test harness for session commands. Runs them like a connection to a shard of a cluster with two shards. Replies are
//! shown as text, as in the engine's harness.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use tenure_engine::testing::{TextReply, words};
use tenure_engine::{OwnedArgs, Protocol};
use tenure_log::ManualClock;
use tenure_types::{Clock, NodeId, StreamId, User};
use tokio::runtime::Builder;

use crate::client::Client;
use crate::layout::Users;
use crate::layout::{ClusterLayout, ReplicaLayout, ShardLayout, SlotRange};
use crate::replica::Replica;
use crate::session::{Found, Next, Registered, Session, SessionCall, Table};

/// Connection to the primary of the first shard.
pub(crate) struct Server {
    pub(crate) replica: Rc<Replica>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) table: Table,
    pub(crate) session: Session,
    pub(crate) client: Rc<Client>,
    /// Next step of the connection after the latest command.
    pub(crate) next: Next,
    /// Whether the newest reply depends on all keys.
    pub(crate) looked_at_all: bool,
}

/// Returns a layout with two shards on two nodes each. Nodes 1 and 2 listen at 127.0.0.1:7001 and 127.0.0.2:7002, nodes
/// 3 and 4 accordingly.
pub(crate) fn layout() -> ClusterLayout {
    let shard = |name: &str, stream: u32, slots: &[(u16, u16)], primary: u64| ShardLayout {
        name: name.to_owned(),
        stream: StreamId::new(tenure_types::GroupId::new(0), stream),
        slots: slots.iter().map(|&(first, last)| SlotRange { first, last }).collect(),
        primary: NodeId::new(primary),
        replicas: [primary, primary + 1].map(replica).to_vec(),
        give_up: None,
        begins_with_snapshot: false,
    };
    ClusterLayout {
        name: "demo".to_owned(),
        seed: 7,
        users: users(None),
        shards: vec![
            shard("0001", 1, &[(0, 100), (101, 8191)], 1),
            shard("0002", 2, &[(16383, 16383), (8192, 16000), (16001, 16382)], 3),
        ],
        ..crate::testing::cluster()
    }
}

fn replica(node: u64) -> ReplicaLayout {
    let address = format!("127.0.0.{node}:{}", 7000 + node).parse().unwrap();
    ReplicaLayout {
        node: NodeId::new(node),
        address,
        shares_port: false,
    }
}

fn users(default_password: Option<&str>) -> Users {
    let user = |name, password: Option<&str>| User::new(name, password.map(|password| Sha256::digest(password).into()));
    Users::new(
        vec![user("default", default_password), user("alice", Some("secret"))],
        None,
    )
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::of(layout())
    }

    /// Connects to a cluster whose default user has the password `pass`.
    pub(crate) fn with_passwords() -> Self {
        let mut cluster = layout();
        cluster.users = users(Some("pass"));
        Self::of(cluster)
    }

    pub(crate) fn of(cluster: ClusterLayout) -> Self {
        Self::with(Replica::for_tests, cluster)
    }

    /// Connects to the replica of the first shard.
    pub(crate) fn follower() -> Self {
        Self::with(Replica::follower_for_tests, layout())
    }

    fn with(start: fn(ClusterLayout, Arc<dyn Clock>) -> Rc<Replica>, cluster: ClusterLayout) -> Self {
        let clock = Arc::new(ManualClock::new());
        let session = Session::new();
        let replica = start(cluster, Arc::clone(&clock) as Arc<dyn Clock>);
        let client = connect(&replica, 7, "127.0.0.1:50007");
        session.update_info(&mut client.info.borrow_mut());
        Self {
            replica,
            clock,
            table: super::table(),
            session,
            client,
            next: Next::Continue,
            looked_at_all: false,
        }
    }

    /// Opens another connection.
    pub(crate) fn connect(&self, id: u64, address: &str) -> Rc<Client> {
        let client = connect(&self.replica, id, address);
        Session::new().update_info(&mut client.info.borrow_mut());
        client
    }

    /// Runs a line of words. Words in double quotes may contain spaces, `\n` and `\"`.
    pub(crate) fn run(&mut self, line: &str) -> String {
        let args: OwnedArgs = words(line).iter().collect();
        let args = args.as_args();
        let command = match self.table.find(&args[0], args.get(1)) {
            Found::Command(command) => command,
            Found::UnknownSubcommand(command) => {
                let (name, word) = (command.spec().name.to_uppercase(), String::from_utf8_lossy(&args[1]));
                return format!("(error) ERR unknown subcommand '{word}'. Try {name} HELP.");
            }
            Found::Unknown => return format!("(error) ERR unknown command {line}"),
        };
        let name = command.name();
        if !command.spec().arity.allows(args.len()) {
            return format!("(error) ERR wrong number of arguments for '{name}' command");
        }
        self.client.info.borrow_mut().command = name.clone();
        let protocol = match args.get(1) {
            Some(b"3") if name.as_str() == "hello" => Protocol::Resp3,
            _ => self.session.protocol,
        };
        let mut reply = TextReply::new(protocol);
        let mut turn = self.replica.begin_turn();
        turn.image().forget_lookups();
        turn.image().select(self.session.database);
        let outcome = match command {
            Registered::Engine(command) => turn
                .run(command, args, &mut reply)
                .map(drop)
                .map_err(|error| error.to_string()),
            Registered::Plugin(_) => panic!("plugins have tests of their own"),
            Registered::Session(command) => {
                let outcome = (command.run)(&mut SessionCall {
                    args,
                    session: &mut self.session,
                    turn: &mut turn,
                    replica: &self.replica,
                    client: &self.client,
                    table: &self.table,
                    reply: &mut reply,
                });
                let outcome = match self.session.deferred.take() {
                    Some(deferred) => {
                        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
                        Err(runtime.unwrap().block_on(deferred.0).unwrap_err())
                    }
                    None => outcome,
                };
                let outcome = outcome.map_err(|error| error.to_string());
                outcome.map(|next| self.next = next)
            }
        };
        self.looked_at_all = turn.image().lookups().all;
        drop(turn);
        self.session.update_info(&mut self.client.info.borrow_mut());
        match outcome {
            Ok(()) => reply.finish(),
            Err(error) => format!("(error) {error}"),
        }
    }

    /// Runs each line and compares its reply. `*` accepts any reply but an error.
    pub(crate) fn check(&mut self, script: &[(&str, &str)]) {
        for (line, expected) in script {
            let reply = self.run(line);
            match *expected {
                "*" => assert!(!reply.starts_with("(error)"), "{line}: {reply}"),
                expected => assert_eq!(reply, expected, "{line}"),
            }
        }
    }
}

fn connect(replica: &Replica, id: u64, address: &str) -> Rc<Client> {
    let local: SocketAddr = "127.0.0.1:7001".parse().unwrap();
    let client = Client::new(id, address.parse().unwrap(), local, replica.clock().boot());
    client.set_user(
        replica
            .cluster()
            .users
            .initial(client.has_certificate.get(), replica.clock().wall()),
    );
    replica.frontend.clients.add(&client);
    replica.frontend.clients.admit(&client, None);
    client
}
