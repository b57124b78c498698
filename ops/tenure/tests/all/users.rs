//! Users on a platform of real processes: where and when their changes hold, certificates, Vault, and the comparison with Valkey.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use redis::aio::MultiplexedConnection;
use redis::{ErrorKind, RedisResult};
use serde_json::Value;
use tenure_admin::{AuditEntry, ConditionStatus, ConditionType, List};
use tenure_compat::{AccessFuzzer, Target, seeds};
use tenure_devcluster::Process;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::command_line::CommandOutput;
use crate::support::control_plane::{Plane, Shape};
use crate::support::platform::Dev;
use crate::support::redis_server::{program, valkey_9};
use crate::support::wait::{until, until_true};

const PASSWORD: &str = "a-password-of-ann";

/// Returns the reply to a line of words, or its error, as text.
async fn ask(connection: &mut MultiplexedConnection, line: &str) -> String {
    let mut command = redis::Cmd::new();
    command.arg(Vec::from_iter(line.split(' ')));
    let reply: RedisResult<Option<String>> = command.query_async(connection).await;
    match reply {
        Ok(text) => text.unwrap_or_default(),
        Err(error) if error.is_io_error() => "closed".to_owned(),
        Err(error) => error.code().map_or_else(|| error.to_string(), str::to_owned),
    }
}

/// Returns how many nodes of a cluster accept a login.
async fn accepting(cluster: &Cluster, user: &str, password: &str) -> usize {
    let mut count = 0;
    for address in &cluster.addresses {
        match cluster.connection_as(user, password, *address).await {
            Ok(_) => count += 1,
            Err(error) => assert!(
                error.kind() == ErrorKind::AuthenticationFailed || error.is_io_error(),
                "{error}"
            ),
        }
    }
    count
}

/// The failover follows `kill -9` of the primary, and the control plane is killed in the same way.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_acknowledged_change_holds_on_all_nodes_after_a_failover_and_without_the_control_plane() {
    let mut plane = Plane::start("users", Shape::default()).await;
    let shop = plane.create_standalone("shop", 2);
    let created: Value = plane.shell.json(&[
        "user",
        "create",
        "shop",
        "reader",
        "--rules",
        "~cache:* +@read +@connection",
    ]);
    let password = created["password"].as_str().unwrap();
    assert_eq!(accepting(&shop, "reader", password).await, 3);
    let mut admin = shop.connection_to(shop.url_address()).await.unwrap();
    let mut reader = shop
        .connection_as("reader", password, shop.url_address())
        .await
        .unwrap();
    for (line, expected) in [("GET cache:1", ""), ("GET other", "NOPERM"), ("FLUSHALL", "NOPERM")] {
        assert_eq!(ask(&mut reader, line).await, expected, "{line}");
    }
    plane
        .shell
        .succeeds(&["user", "update", "shop", "reader", "--rules", "~other +get"]);
    assert_eq!(ask(&mut reader, "GET other").await, "");
    assert_eq!(ask(&mut reader, "GET cache:1").await, "NOPERM");

    for round in 0..10 {
        assert_eq!(
            ask(&mut admin, &format!("ACL SETUSER ann reset on >p{round} ~* +@all")).await,
            "OK"
        );
        assert_eq!(accepting(&shop, "ann", &format!("p{round}")).await, 3, "round {round}");
    }
    assert_eq!(accepting(&shop, "ann", "p8").await, 0);
    let mut ann = shop.connection_as("ann", "p9", shop.url_address()).await.unwrap();
    assert_eq!(ask(&mut ann, "ACL DELUSER ann reader nobody").await, "2");
    assert_eq!(
        [ask(&mut ann, "PING").await, ask(&mut reader, "GET other").await],
        ["closed"; 2]
    );
    let audit: List<AuditEntry> = plane.shell.json(&["audit-log"]);
    let newest = &audit.items[0];
    assert_eq!(
        (&*newest.method, &*newest.source, &newest.key),
        ("ACL DELUSER", "127.0.0.1 as ann", &None)
    );
    assert!(
        newest.path.ends_with("/clusters/shop/users/ann,reader,nobody"),
        "{newest:?}"
    );

    plane.tenure("user create shop brief --rules +ping --expires 1h");
    assert_eq!(ask(&mut admin, "ACL SETUSER brief >brief").await, "OK");
    let mut brief = shop.connection_as("brief", "brief", shop.url_address()).await.unwrap();
    plane.tenure("user update shop brief --expires 3s");
    until_true("the user has expired", async || {
        ask(&mut brief, "PING").await == "closed"
    })
    .await;
    assert_eq!(accepting(&shop, "brief", "brief").await, 0);

    assert_eq!(
        ask(&mut admin, &format!("ACL SETUSER ann on >{PASSWORD} ~* +@all")).await,
        "OK"
    );
    let (primary, _) = plane.primary("shop").await;
    plane.data.kill(primary).await.unwrap();
    let (_, next) = plane.primary_after("shop", primary).await;
    plane.kill_control().await;
    assert_eq!(accepting(&shop, "ann", PASSWORD).await, 2);
    let mut ann = shop
        .connection_as("ann", PASSWORD, next.address.parse().unwrap())
        .await
        .unwrap();
    assert_eq!(ask(&mut ann, "SET a 1").await, "OK");
    assert_eq!(ask(&mut ann, "ACL SETUSER ann off").await, "TRYAGAIN");
    plane.restart_control().await;
    until_true("changes work again", async || {
        ask(&mut ann, "ACL SETUSER bob on nopass").await == "OK"
    })
    .await;
    assert_eq!(accepting(&shop, "bob", "any").await, 2);
}

/// The node loses its network to the control plane, but not to its clients or the log. Then it gets `kill -9`, and is frozen.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_that_is_cut_off_gets_a_revocation_through_the_log_also_after_a_restart() {
    let shape = Shape::default().with_long_leases().with_snapshots_after(1 << 20);
    let mut plane = Plane::without_data_nodes("users-cut-off", shape).await;
    let proxies = plane.proxies().await;
    plane.start_nodes().await;
    let shop = plane.create_standalone("shop", 1);
    let (node, primary) = plane.primary("shop").await;
    let mut ann = shop.connection_to(primary.address.parse().unwrap()).await.unwrap();
    assert_eq!(
        ask(&mut ann, &format!("ACL SETUSER ann on >{PASSWORD} ~* +@all")).await,
        "OK"
    );
    assert_eq!(ask(&mut ann, &format!("AUTH ann {PASSWORD}")).await, "OK");
    assert_eq!(ask(&mut ann, "SET a 1").await, "OK");
    let condition = |plane: &Plane| {
        let found = plane.shell.condition("shop", ConditionType::UsersApplied);
        (found.status, found.reason)
    };

    proxies[&node].refuse();
    proxies[&node].cut().await;
    plane.tenure("user delete shop ann --yes");
    assert_eq!(ask(&mut ann, "PING").await, "closed");
    assert_eq!(condition(&plane), (ConditionStatus::False, "NodeCutOff".to_owned()));
    assert_eq!(accepting(&shop, "ann", PASSWORD).await, 0);

    let other = *shop
        .addresses
        .iter()
        .find(|address| address.to_string() != primary.address)
        .unwrap();
    let mut admin = shop.connection_to(other).await.unwrap();
    assert_eq!(ask(&mut admin, "ACL SETUSER bob on nopass +@all").await, "OK");
    let has_bob = async || accepting(&shop, "bob", "any").await == 2;
    assert!(has_bob().await);
    plane.data.kill(node).await.unwrap();
    plane.data.restart(node).await.unwrap();
    assert!(has_bob().await);
    assert_eq!(accepting(&shop, "ann", PASSWORD).await, 0);

    // The request waits at the node when that thaws, and needs no data.
    assert_eq!(ask(&mut admin, "ACL SETUSER eve on nopass &* +@all").await, "OK");
    let mut eve = shop.connection_to(primary.address.parse().unwrap()).await.unwrap();
    assert_eq!(ask(&mut eve, "AUTH eve any").await, "OK");
    plane.data.pause(node).unwrap();
    assert_eq!(ask(&mut admin, "ACL DELUSER eve").await, "1");
    let thaw = async {
        tokio::task::yield_now().await;
        plane.data.resume(node).unwrap();
    };
    assert_eq!(tokio::join!(ask(&mut eve, "PUBLISH news 1"), thaw).0, "closed");

    proxies[&node].heal();
    until_true("it has confirmed that", async || {
        condition(&plane).0 == ConditionStatus::True
    })
    .await;
    plane.tenure("user delete shop bob --yes");
    assert_eq!(accepting(&shop, "bob", "any").await, 0);
    let fork = plane.shell.fork("shop", "fork");
    assert_eq!(
        accepting(&shop, "ann", PASSWORD).await + accepting(&fork, "ann", PASSWORD).await,
        0
    );
    assert_eq!(plane.show("fork").cluster.users, ["default"]);
}

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Writes a certificate and its key to one file. Returns its path.
fn certificate(folder: &Path, issuer: &CertifiedIssuer<'_, KeyPair>, common_name: &str, uri: Option<&str>) -> String {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
        .subject_alt_names
        .extend(uri.map(|uri| SanType::URI(uri.try_into().unwrap())));
    let (_, path) = tempfile::NamedTempFile::new_in(folder).unwrap().keep().unwrap();
    fs::write(
        &path,
        params.signed_by(&key, issuer).unwrap().pem() + &key.serialize_pem(),
    )
    .unwrap();
    path.to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_certificate_logs_in_as_the_user_that_it_names_and_a_cluster_can_require_one() {
    let plane = Plane::start("users-certificates", Shape::default()).await;
    let (shop, folder, issuer) = (
        plane.create_standalone("shop", 1),
        tempfile::tempdir().unwrap(),
        authority(),
    );
    let spiffe = "spiffe://example.org/worker";
    for name in ["ann", spiffe] {
        plane.shell.succeeds(&[
            "user",
            "create",
            "shop",
            name,
            "--rules",
            "+acl &* +@pubsub",
            "--certificate-only",
        ]);
    }
    assert!(plane.shell.succeeds(&["user", "show", "shop", spiffe]).contains(spiffe));
    let authorities = folder.path().join("authorities.pem");
    fs::write(&authorities, issuer.pem()).unwrap();
    let set = |flags: &[&str]| {
        plane
            .shell
            .succeeds(&[&["cluster", "client-certificates", "shop"], flags].concat())
    };
    let run = |file: &str, client: &[&str], command: &[&str]| {
        let CommandOutput { out, err, .. } = plane.shell.run(
            &[
                &["cluster", "connect", "shop", "--cert", file, "--key", file],
                client,
                &["--"],
                command,
            ]
            .concat(),
        );
        out + &err
    };
    let whoami = |file: &str| run(file, &[], &["ACL", "WHOAMI"]).trim().to_owned();
    let [ann, worker, nobody] = [("ann", None), ("ann", Some(spiffe)), ("nobody", None)]
        .map(|(common_name, uri)| certificate(folder.path(), &issuer, common_name, uri));
    let forged = certificate(folder.path(), &authority(), "ann", None);
    assert!(whoami(&ann).starts_with("NOAUTH"));

    set(&["--authorities", authorities.to_str().unwrap()]);
    assert_eq!([whoami(&ann), whoami(&worker)], ["ann", spiffe]);
    assert_eq!(run(&ann, &["--built-in"], &["ACL", "WHOAMI"]).trim(), "ann");
    assert!(whoami(&nobody).starts_with("NOAUTH"));
    assert_ne!(whoami(&forged), "ann");
    let log = shop.redis_cli("localhost", &["ACL", "LOG"], folder.path());
    assert!(log.contains("nobody") && log.contains("BadSignature"), "{log}");
    let mut by_password = shop.connection_to(shop.url_address()).await.unwrap();

    set(&["--required"]);
    // Other authorities leave the requirement as it is.
    set(&["--authorities", authorities.to_str().unwrap()]);
    assert_eq!(ask(&mut by_password, "PING").await, "closed");
    assert!(
        shop.redis_cli("localhost", &["PING"], folder.path())
            .starts_with("NOAUTH")
    );
    assert_eq!(whoami(&ann), "ann");
    plane.tenure("user update shop ann --disable");
    assert!(whoami(&ann).starts_with("NOAUTH"));

    set(&["--off"]);
    assert!(whoami(&worker).starts_with("NOAUTH"));
    assert_eq!(shop.redis_cli("localhost", &["PING"], folder.path()), "PONG");
}

/// The failover follows `kill -9` of the primary. Vault knows only the URL.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn vault_creates_rotates_and_revokes_a_login_across_a_failover() {
    let Some(program) = program("TENURE_VAULT", "vault") else {
        return;
    };
    let mut plane = Plane::start("users-vault", Shape::default()).await;
    let (shop, folder) = (plane.create_standalone("shop", 2), tempfile::tempdir().unwrap());
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let command = || {
        let mut command = Command::new(&program);
        command
            .env("HOME", folder.path())
            .env("VAULT_ADDR", format!("http://{address}"));
        command.env("VAULT_TOKEN", "root").env("VAULT_FORMAT", "json");
        command
    };
    let mut server = command();
    server.args([
        "server",
        "-dev",
        "-dev-root-token-id=root",
        &format!("-dev-listen-address={address}"),
    ]);
    let _server = Process::start("vault", server, &folder.path().join("vault.log")).unwrap();
    // Its connections end with the primary, so the first attempt after a failover may fail.
    let vault = async |arguments: &[&str]| {
        until(&arguments[..2].join(" "), async || {
            let mut command = command();
            command.args(arguments);
            let output = tokio::task::spawn_blocking(move || command.output())
                .await
                .unwrap()
                .unwrap();
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            output
                .status
                .success()
                .then(|| serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default())
        })
        .await
    };
    let login = |read: &Value| ["username", "password"].map(|field| read["data"][field].as_str().unwrap().to_owned());

    let own: Value = plane
        .shell
        .json(&["user", "create", "shop", "vault", "--rules", "+acl +@connection"]);
    plane
        .shell
        .succeeds(&["user", "create", "shop", "app", "--rules", "~* +@read"]);
    vault(&["secrets", "enable", "database"]).await;
    let settings = [
        format!("port={}", shop.url_address().port()),
        format!("password={}", own["password"].as_str().unwrap()),
        format!("ca_cert={}", shop.ca_pem),
    ];
    let fixed = "write database/config/shop plugin_name=redis-database-plugin host=localhost tls=true username=vault allowed_roles=*";
    vault(&Vec::from_iter(
        fixed.split(' ').chain(settings.iter().map(String::as_str)),
    ))
    .await;
    vault(&[
        "write",
        "database/roles/reader",
        "db_name=shop",
        r#"creation_statements=["~cache:*", "+@read"]"#,
    ])
    .await;
    vault(&[
        "write",
        "database/static-roles/app",
        "db_name=shop",
        "username=app",
        "rotation_period=1h",
    ])
    .await;
    let lease = vault(&["read", "database/creds/reader"]).await;
    let ([user, password], [_, first]) = (
        login(&lease),
        login(&vault(&["read", "database/static-creds/app"]).await),
    );
    assert_eq!(
        [
            accepting(&shop, &user, &password).await,
            accepting(&shop, "app", &first).await
        ],
        [3, 3]
    );

    let (primary, _) = plane.primary("shop").await;
    plane.data.kill(primary).await.unwrap();
    let (_, next) = plane.primary_after("shop", primary).await;
    plane.data.restart(primary).await.unwrap();
    let mut reader = shop
        .connection_as(&user, &password, next.address.parse().unwrap())
        .await
        .unwrap();
    assert_eq!(
        [
            ask(&mut reader, "GET cache:1").await,
            ask(&mut reader, "DEL cache:1").await
        ],
        ["", "NOPERM"]
    );

    vault(&["write", "-force", "database/rotate-root/shop"]).await;
    vault(&["write", "-force", "database/rotate-role/app"]).await;
    let [_, second] = login(&vault(&["read", "database/static-creds/app"]).await);
    assert_eq!(
        [
            accepting(&shop, "app", &first).await,
            accepting(&shop, "app", &second).await
        ],
        [0, 3]
    );
    vault(&["lease", "revoke", "-sync", lease["lease_id"].as_str().unwrap()]).await;
    assert_eq!(ask(&mut reader, "GET cache:1").await, "closed");
    assert_eq!(accepting(&shop, &user, &password).await, 0);
}

/// `TENURE_SEED=7 cargo test -p tenure --test all random_rules` repeats a sequence. See [`seeds`] for longer runs.
#[tokio::test]
async fn random_rules_permit_the_same_random_requests_as_in_valkey() {
    let Some(program) = valkey_9() else {
        return;
    };
    let mut seeds = seeds(8).unwrap().peekable();
    let (mut counts, mut differences) = ([0; 2], Vec::new());
    while seeds.peek().is_some() && differences.is_empty() {
        let dev = Dev::start(&["--shards", "1", "--no-tls"]).await;
        let ours = Target {
            password: dev.contract()["clusters"][0]["password"].as_str().map(str::to_owned),
            ..Target::open(dev.primary()["addr"].as_str().unwrap().parse().unwrap())
        };
        let fuzzer = AccessFuzzer::start(ours, &program).unwrap();
        // More would exceed the rate at which a tenant may change users.
        for seed in seeds.by_ref().take(60) {
            let ([permitted, denied], found) = fuzzer.run(seed).unwrap();
            counts = [counts[0] + permitted, counts[1] + denied];
            differences.extend(found);
        }
    }
    println!(
        "{counts:?} requests were permitted and denied, with {} differences",
        differences.len()
    );
    assert!(
        differences.is_empty(),
        "{}",
        differences[..differences.len().min(200)].join("\n\n")
    );
    assert!(counts.iter().all(|count| *count > 0));
}
