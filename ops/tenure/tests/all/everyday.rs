//! Everyday commands on a real platform: `status`, lists of all tenants, the audit log, restores to a relative time, and the built-in client.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tenure_admin::{ClusterChange, NewApiKey};

use crate::support::control_plane::command_line::{CommandLine, CommandOutput};
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until;

/// Creates a cluster, and returns its password.
fn create(shell: &CommandLine, name: &str, flags: &[&str]) -> String {
    let made: Value = shell.json(&[&["cluster", "create", name, "--wait"], flags].concat());
    made["password"].as_str().unwrap().to_owned()
}

/// Starts `cluster connect` with pipes.
fn connect(shell: &CommandLine, password: &str, arguments: &[&str]) -> Child {
    let mut command = shell.command(&[&["cluster", "connect"], arguments].concat());
    piped(command.env("TENURE_PASSWORD", password))
}

fn piped(command: &mut Command) -> Child {
    let command = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Writes the rest of the input, and returns exit code, stdout and stderr.
fn finish(mut child: Child, input: &str) -> (Option<i32>, String, String) {
    // The client may have ended.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| bytes.escape_ascii().to_string().replace("\\n", "\n"));
    (output.status.code(), out, err)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_operator_sees_health_tenants_and_who_did_what_within_120_columns() {
    let shape = Shape::default().with_snapshots_after(1 << 30);
    let plane = Plane::start("everyday", shape).await;
    let (shell, long) = (&plane.shell, "n".repeat(63));
    let made = shell.succeeds(&["cluster", "create", "shop", "--wait"]);
    assert!(
        made.lines().count() < 10 && made.contains("demo/shop is ACTIVE: mode standalone, 1 shard of"),
        "{made}"
    );
    let moved = shell.succeeds(&["cluster", "failover", "shop", "--wait"]);
    let owner = plane.shard("shop").owner.unwrap();
    assert_eq!(moved, format!("the primary of demo/shop/0001 is {owner}\n"));
    shell.succeeds(&["tenant", "create", &long]);
    create(shell, &long, &["--tenant", &long, "--replicas", "0"]);
    shell.succeeds(&["api-key", "create", "other", "--role", "viewer", "--tenant", &long]);
    let viewer: NewApiKey = shell.json(&["api-key", "create", "grafana", "--role", "viewer"]);
    let viewer = shell.with_token(&viewer.token.unwrap());

    // Every command checks its width.
    for line in [
        "cluster list",
        "api-key list",
        "operation list",
        "event list",
        "audit-log",
    ] {
        let words = Vec::from_iter(line.split(' '));
        assert!(!shell.succeeds(&words).contains(&long), "{line}");
        let of_all = shell.succeeds(&[&words[..], &["-A"]].concat());
        assert!(of_all.contains(&long), "{line}: {of_all}");
    }
    for line in [
        "cluster list --deleted -A",
        "plugin list -A",
        "tenant list",
        "node list",
        "node show data-1",
        "lease list",
        "log show",
        "cluster show shop",
        "snapshot list shop",
    ] {
        shell.succeeds(&Vec::from_iter(line.split(' ')));
    }
    let listed = |shell: &CommandLine| {
        shell.json::<Value>(&["cluster", "list", "--all-tenants"])["items"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!((listed(shell), listed(&viewer)), (2, 1));
    assert!(viewer.succeeds(&["whoami"]).contains("viewer of tenant demo"));
    assert_eq!(viewer.run(&["cluster", "delete", "shop", "-y"]).code, Some(4));
    let audit = shell.succeeds(&["audit-log", "--limit", "1"]);
    assert!(
        audit.contains("grafana") && audit.contains("403     DELETE tenants/demo/clusters/shop (forbidden)"),
        "{audit}"
    );

    let refused = shell.run(&["cluster", "restore", "--from", "shop", "--at", "5h ago"]);
    assert!(
        refused
            .err
            .contains("--at: the cluster \"shop\" can be restored to any time from"),
        "{refused:?}"
    );
    let restored: ClusterChange = shell.json(&["cluster", "restore", "--from", "shop", "--at", "0s ago", "--dry-run"]);
    assert!(
        shell
            .succeeds(&["audit-log", "--limit", "1"])
            .contains("clusters?dry_run=true")
    );
    assert!(restored.cluster.name.starts_with("shop-2"), "{restored:?}");

    let status = async |shell: &CommandLine, code, text: &str| {
        let is_it = |ran: &CommandOutput| ran.code == Some(code) && ran.out.contains(text);
        until(text, async || Some(shell.run(&["status"])).filter(is_it))
            .await
            .out
    };
    assert!(
        status(shell, 0, "the platform is healthy")
            .await
            .contains("2 of 2 available")
    );
    let (node, replica) = plane.primary("shop").await;
    plane.data.kill(node).await.unwrap();
    status(shell, 7, &format!("problem:  {}: silent since", replica.node)).await;
    let of_tenant = status(&viewer, 7, "tenant demo is DEGRADED").await;
    assert!(
        of_tenant.contains("tenure cluster show shop") && !of_tenant.contains(&long),
        "{of_tenant}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_built_in_client_prints_what_redis_cli_prints_and_repeats_no_command() {
    const SCRIPT: &str = r#"FLUSHALL
        SET a "it's \"so\"\x00\xff\a\n"
        GET a

        GET missing
        INCR a
        INCRBY n -5
        RPUSH list 1 2 3 4 5 6 7 8 9 10
        LRANGE list 0 -1
        LRANGE missing 0 -1
        XADD stream 1-1 field value
        XRANGE stream - +
        MULTI
        INCR n
        LPOP n
        EXEC
        SELECT 3
        GET n
        EVAL "local t = {} for i = 1, 20000 do t[i] = 'v' .. i end return t" 0
        "#;
    let plane = Plane::start("built_in", Shape::default()).await;
    let shell = &plane.shell;
    let password = create(shell, "shop", &[]);
    let run = |arguments: &[&str], input| finish(connect(shell, &password, &[&["shop"], arguments].concat()), input);
    for form in ["--raw", "--no-raw"] {
        let ours = run(&["--built-in", "--", form], SCRIPT);
        assert!(ours.0 == Some(0) && ours.1.contains("v20000"), "{ours:?}");
        // Without redis-cli, this compares the built-in client with itself.
        let theirs = run(&["--", form], SCRIPT);
        // After a command that took half a second, redis-cli prints a line such as `(0.52s)`.
        let is_duration = |line: &str| line.starts_with('(') && line.ends_with("s)");
        let theirs = Vec::from_iter(theirs.1.split('\n').filter(|line| !is_duration(line)));
        let ours = Vec::from_iter(ours.1.split('\n'));
        let differs = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
        assert_eq!((differs, ours.len()), (None, theirs.len()), "{form}");
    }
    let typed = run(
        &["--built-in", "--", "--no-raw"],
        "XRANGE stream - +\nNOSUCH \"\\xff\"\nHELLO 3\n",
    );
    assert!(
        typed.1.starts_with("1) 1) \\\"1-1\\\"\n   2) 1) ") && typed.1.contains("(error) ERR unknown"),
        "{typed:?}"
    );
    assert_eq!(typed.0, Some(2));
    let mut without_path = shell.command(&["cluster", "connect", "shop", "--", "-n", "2", "-x", "SET", "file"]);
    let stored = finish(
        piped(without_path.env("PATH", "").env("TENURE_PASSWORD", &password)),
        "a\nb",
    );
    assert_eq!(stored, (Some(0), "OK\n".to_owned(), String::new()));
    assert_eq!(
        run(&["--built-in", "--", "-n", "2", "GETRANGE", "file", "0", "-1"], "").1,
        "a\nb\n"
    );
    assert_eq!(run(&["--built-in", "--", "-e"], "NOSUCH\nSET after 1\n").0, Some(1));
    assert_eq!(run(&["--built-in"], "PING\nquit\nSET after 1\n").1, "PONG\n");
    assert_eq!(run(&["--built-in", "--", "EXISTS", "after"], "").1, "0\n");
    assert_eq!(run(&["--built-in", "--", "--bigkeys"], "").0, Some(2));
    let wrong = finish(connect(shell, "wrong", &["shop", "--built-in", "--", "PING"]), "");
    assert!(wrong.0 == Some(4) && wrong.2.contains("WRONGPASS"), "{wrong:?}");

    // The rest of a transaction must not run on a new connection.
    let mut script = connect(shell, &password, &["shop", "--built-in"]);
    script.stdin.as_mut().unwrap().write_all(b"CLIENT ID\nMULTI\n").unwrap();
    let mut lines = BufReader::new(script.stdout.as_mut().unwrap()).lines();
    let [id, _] = [(); 2].map(|()| lines.next().unwrap().unwrap());
    assert_eq!(run(&["--built-in", "--", "CLIENT", "KILL", "ID", &id], "").1, "1\n");
    let ended = finish(script, "INCR lost\nINCR lost\nEXEC\n");
    assert!(
        ended.0 == Some(1) && ended.2.contains("the connection was lost"),
        "{ended:?}"
    );
    assert_eq!(run(&["--built-in", "--", "EXISTS", "lost"], "").1, "0\n");

    // `a` and `b` are in different shards.
    let password = create(shell, "wide", &["--shards", "2", "--replicas", "0"]);
    let wide = connect(shell, &password, &["wide", "--built-in"]);
    let out = finish(wide, "SET a 1\nSET b 2\nGET a\nMULTI\nSET b 3\nEXEC\nGET b\n").1;
    assert!(
        out.starts_with("OK\nOK\n1\nOK\nMOVED ") && out.ends_with("\n2\n"),
        "{out}"
    );
}
