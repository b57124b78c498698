//! Servers as the image runs them: with its configurations, variables and shared secrets, and in any order. A folder stands for a volume, and
//! an address on loopback for a pod. `cargo xtask deploy-test` has real containers.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use tenure_admin::LogGroups;
use tenure_devcluster::Process;
use tenure_identity::{JoinToken, Key, enrol};
use tenure_wire::control_v1::enrolment_answer::Outcome;
use tenure_wire::control_v1::{EnrolmentRequest, Visit, Welcome};
use tokio::net::TcpStream;

use crate::support::control_plane::TENANT;
use crate::support::control_plane::command_line::CommandLine;
use crate::support::wait::{TIMEOUT, until_true};

/// Volumes of a platform, and the first three bytes of its addresses.
struct Pods(TempDir, String);

impl Pods {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn host(&self, pod: u8) -> String {
        format!("{}.{pod}", self.1)
    }

    /// Returns `tenure server` with the configuration of a role in a pod. The control plane is in pod 1.
    fn command(&self, arguments: &[&str], role: &str, pod: u8) -> Command {
        let (host, folder) = (self.host(pod), self.0.path().display());
        let node = format!(
            "CONTROL__ADDRESSES={}:7401 IDENTITY__TOKEN_FILE={folder}/join.token",
            self.host(1)
        );
        let peers = [4, 5, 6].map(|pod| format!("{}:7411", self.host(pod))).join(",");
        let variables = match role {
            "control" => format!(
                "LISTEN_API={host}:7400 LISTEN_NODES={host}:7401 HOSTS={host} SECRETS_DIR={folder}/secrets SNAPSHOTS__FOLDER={folder}/snapshots"
            ),
            "log" => format!("{node} LISTEN={host}:7411 ADDRESS={host}:7411 DISK__SEGMENT_BYTES=1048576 PEERS={peers}"),
            "data" => format!("{node} CONTROL__HOST={host} CONTROL__LISTEN={host} LISTEN_HEALTH={host}:7430"),
            _ => node,
        };
        let variables = format!("{variables} DATA_DIR={folder}/{pod} METRICS__LISTEN={host}:7402");
        let variables = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command.envs(variables.map(|(key, value)| (format!("TENURE__{key}"), value)));
        command
            .arg("server")
            .args(arguments)
            .arg(format!("--config=../deploy/image/tenure/{role}.toml"));
        command
    }

    fn start(&self, role: &str, pod: u8) -> Process {
        let command = self.command(&[role, "--die-with-parent"], role, pod);
        Process::start(role, command, &self.path(&format!("{pod}.log"))).unwrap()
    }

    /// Starts the control plane as its pod does.
    async fn start_control(&self) -> Process {
        let recovered = self.command(&["recover", "--if-lost"], "control", 1).output().unwrap();
        assert!(recovered.status.success(), "{recovered:?}");
        let control = self.start("control", 1);
        control.wait_ready(TIMEOUT).await.unwrap();
        control
    }
}

async fn wait_for_voters(shell: &CommandLine, voters: &[&str]) {
    until_true("the log has these voters", async || {
        let shown = serde_json::from_str::<LogGroups>(&shell.run(&["log", "show", "-o", "json"]).out);
        shown.is_ok_and(|log| log.groups.iter().any(|group| group.voters == voters))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_platform_forms_by_itself_and_heals_when_volumes_are_lost() {
    let [a, b] = [(); 2].map(|()| rand::random_range(100..250));
    let pods = Pods(tempfile::tempdir().unwrap(), format!("127.{a}.{b}"));
    let secrets = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command.args(["server", "secrets", "secrets", "--copy-join-token", "join.token"]);
        assert!(command.current_dir(&pods.0).status().unwrap().success());
        ["join.token", "secrets/operator.token"]
            .map(|file| fs::read_to_string(pods.path(file)).unwrap().trim().to_owned())
    };
    let [join_token, operator] = secrets();
    assert_eq!(secrets(), [join_token.clone(), operator.clone()]);
    fs::create_dir(pods.path("snapshots")).unwrap();

    // The data node and the snapshotter start before any log node has announced an address.
    let others = [pods.start("data", 2), pods.start("snapshot", 3)];
    let control = pods.start_control().await;
    others[1].wait_ready(TIMEOUT).await.unwrap();
    let api = format!("https://{}:7400", pods.host(1));
    let shell = CommandLine::new(api, operator, &pods.path("1/ca.pem"), pods.0.path());
    let logs = [4, 5, 6].map(|pod| (pods.start("log", pod), pod));
    wait_for_voters(&shell, &["log-1", "log-2", "log-3"]).await;
    others[0].wait_ready(TIMEOUT).await.unwrap();
    shell.succeeds(&["tenant", "create", TENANT]);
    let shop = shell.create("shop", &[]);
    let redis = |arguments| shop.redis_cli(&pods.host(2), arguments, pods.0.path());
    assert_eq!(redis(&["INCR", "a"]), "1");
    shell.succeeds(&["snapshot", "create", "shop", "--wait"]);

    let has_begun = |(_, pod): &&(Process, u8)| pods.path(&format!("{pod}/bootstrap.toml")).exists();
    let (first, pod) = logs.iter().find(has_begun).unwrap();
    first.kill(TIMEOUT).await.unwrap();
    fs::remove_dir_all(pods.path(&pod.to_string())).unwrap();
    let _replacement = pods.start("log", *pod);
    wait_for_voters(&shell, &["log-2", "log-3", "log-4"]).await;

    control.stop(TIMEOUT).await.unwrap();
    fs::remove_dir_all(pods.path("1")).unwrap();
    let control = pods.start_control().await;
    let has_recovered = async || {
        shell
            .for_platform()
            .succeeds(&["event", "list"])
            .contains(" recovered ")
    };
    until_true("the recovery has ended", has_recovered).await;
    shell.succeeds(&["cluster", "show", "shop"]);
    assert_eq!(redis(&["INCR", "a"]), "2");

    // A stranger gets the CA, and not the object store.
    let request = EnrolmentRequest {
        visit: Some(Visit {
            probe: 0,
            only_ca: true,
        }),
        ..EnrolmentRequest::default()
    };
    let (socket, key) = (
        TcpStream::connect((pods.host(1), 7401)).await.unwrap(),
        Key::generate().unwrap(),
    );
    let answer = enrol(
        socket,
        &key,
        join_token.parse::<JoinToken>().unwrap().authority,
        &request,
    )
    .await;
    let welcome = Welcome {
        ca_pem: shell.succeeds(&["ca", "show"]),
        ..Welcome::default()
    };
    assert_eq!(answer.unwrap().outcome, Some(Outcome::Welcome(welcome)));

    control.kill(TIMEOUT).await.unwrap();
    fs::rename(pods.path("secrets"), pods.path("copy")).unwrap();
    secrets();
    let refused = pods.start("control", 1);
    refused.wait_ended(TIMEOUT).await.unwrap();
    assert!(refused.last_lines(3).concat().contains("not those of this database"));
    fs::remove_dir_all(pods.path("secrets")).unwrap();
    fs::rename(pods.path("copy"), pods.path("secrets")).unwrap();
    secrets();

    // A control plane without its database and its backups gives the number 1 again, but no second quorum begins.
    drop(others);
    for folder in ["1", "snapshots"] {
        fs::remove_dir_all(pods.path(folder)).unwrap();
    }
    let mut elsewhere = pods.command(&["control", "--die-with-parent"], "control", 1);
    // At another port, so that the old nodes don't tell it their numbers first.
    let nodes = format!("{}:7409", pods.host(1));
    elsewhere.env("TENURE__LISTEN_NODES", &nodes);
    let _control = Process::start("control", elsewhere, &pods.path("1.log")).unwrap();
    let mut newcomer = pods.command(&["log", "--die-with-parent"], "log", 7);
    newcomer.env("TENURE__CONTROL__ADDRESSES", nodes);
    let newcomer = Process::start("log", newcomer, &pods.path("7.log")).unwrap();
    newcomer.wait_ended(TIMEOUT).await.unwrap();
    assert!(newcomer.last_lines(3).concat().contains("but a log node runs at"));
}
