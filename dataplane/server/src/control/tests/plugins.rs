//! Plugins of the desired state: fetching, storing, compiling, replacing and removing their modules.

use std::path::PathBuf;

use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_tenant::testing::plugins::{COMPILED_BYTES, FakeCompiler, wasm};
use tenure_tenant::testing::until;
use tenure_types::TenantId;
use tenure_wire::control_v1::ModulePart;

use super::*;
use crate::control::fetch::{FetchError, collect};
use crate::control::modules::id_of;
use crate::layout::ClusterName;

const NOT_READY: &str = "-PLUGIN plugin t is not ready on this node\r\n";

/// Node that runs plugins.
struct Plugged {
    world: World,
    compiler: Arc<FakeCompiler>,
}

impl Plugged {
    fn new() -> Self {
        let world = World::new();
        let compiler = Arc::clone(&world.compiler);
        Self { world, compiler }
    }

    fn control(&self) -> Control {
        let modules = Modules::open(&self.folder()).unwrap();
        self.world.control().with_modules(modules)
    }

    fn folder(&self) -> PathBuf {
        self.world.folder.path().join("plugins")
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.folder()).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}

/// Returns a source with these modules.
fn source<const N: usize>(modules: [Vec<u8>; N]) -> Option<Source> {
    let modules: BTreeMap<ModuleId, Vec<u8>> = modules.into_iter().map(|bytes| (id_of(&bytes), bytes)).collect();
    let none = FetchError::Refused {
        reason: "not found".to_owned(),
    };
    let give = move |id: ModuleId| std::future::ready(modules.get(&id).cloned().ok_or_else(|| none.clone())).boxed();
    Some(Source::Test(Arc::new(give)))
}

fn plugged(mut cluster: wire::Cluster, modules: &[(&str, &[u8])]) -> wire::Cluster {
    let plugin = |(version, bytes): &(&str, &[u8])| wire::Plugin {
        name: "t".to_owned(),
        version: (*version).to_owned(),
        sha256: id_of(bytes).to_vec().into(),
        bytes: bytes.len() as u64,
    };
    cluster.plugins = modules.iter().map(plugin).collect();
    cluster
}

/// Waits until the applied state meets a condition.
async fn applied(control: &Control, is: impl Fn(&Applied) -> bool) {
    control
        .applied
        .subscribe()
        .wait_for(|applied| is(applied))
        .await
        .unwrap();
}

fn reasons(applied: &Applied) -> String {
    let reason = |refused: &Refused| format!("{:?}: {}", refused.plugin, refused.reason);
    applied.refused.iter().map(reason).collect()
}

#[tokio::test]
async fn a_plugin_is_fetched_once_and_served_from_the_disk_after_a_restart() {
    let plugged_node = Plugged::new();
    let (module, bare) = (wasm("t", "1.0.0"), cluster("c", 1));
    let wanted = plugged(bare, &[("1.0.0", &module)]);
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(source([module.clone()]));
    while_applying(&control, &node, async {
        want(&control, 1, [wanted.clone()]).await;
        applied(&control, |applied| applied.is_complete(1) && applied.refused.is_empty()).await;
        control.ready(&node).await;
        let mut peer = connect(&wanted).await;
        peer.ask("T.PUT k v", "+OK\r\n").await;
        node.tenants.measure().await;
        let [report] = &node.plugins()[..] else {
            panic!("{:?}", node.plugins());
        };
        assert_eq!(
            (&*report.name, &*report.version, report.sha256),
            ("t", "1.0.0", id_of(&module))
        );
        assert_eq!((&report.quarantined, report.stats.calls), (&None, 1));
    })
    .await;
    node.stop().await;

    // No source has the module now.
    let (node, control) = (plugged_node.world.node(2), plugged_node.control());
    while_applying(&control, &node, async {
        control.ready(&node).await;
        connect(&wanted).await.ask("T.READ k", "$1\r\nv\r\n").await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn an_unavailable_plugin_delays_nothing_else_and_starts_when_it_becomes_available() {
    let plugged_node = Plugged::new();
    let module = wasm("t", "1.0.0");
    let wanted = plugged(cluster("c", 1), &[("1.0.0", &module)]);
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    while_applying(&control, &node, async {
        want(&control, 1, [wanted.clone()]).await;
        control.ready(&node).await;
        let mut peer = connect(&wanted).await;
        peer.ask("SET k v", "+OK\r\n").await;
        peer.ask("T.READ k", NOT_READY).await;
        assert_eq!(node.plugins(), []);
        control.source.send_replace(source([]));
        let said = "Some(\"t\"): its module is not on this node yet: the control plane refused to send it: not found";
        applied(&control, |applied| reasons(applied) == said).await;
        control.source.send_replace(source([module.clone()]));
        applied(&control, |applied| applied.refused.is_empty() && !applied.is_compiling).await;
        // The connection stays open.
        peer.ask("T.READ k", "$1\r\nv\r\n").await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn neither_the_changes_nor_the_modules_of_a_tenant_keep_another_from_its_module() {
    let plugged_node = Plugged::new();
    let mut modules = ["1.0.0", "2.0.0", "3.0.0", "4.0.0"].map(|version| (version, wasm("t", version)));
    modules.sort_by_key(|(_, module)| id_of(module));
    let with = |name: &str, stream: u32, at: usize| plugged(cluster(name, stream), &[(modules[at].0, &modules[at].1)]);
    let mut wanted = vec![
        with("a", 1, 0),
        with("b", 2, 1),
        with("c", 3, 2),
        with("neighbour", 4, 3),
    ];
    wanted[3].tenant += 1;
    let (requests, mut requested) = tokio::sync::mpsc::channel(1);
    let ask = move |id| {
        let (answer, answered) = tokio::sync::oneshot::channel();
        requests.try_send((id, answer)).expect("one download runs at a time");
        answered.map(|module| Ok(module.unwrap())).boxed()
    };
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(Some(Source::Test(Arc::new(ask))));
    while_applying(&control, &node, async {
        want(&control, 1, wanted.clone()).await;
        // One download for each tenant, with a new state in the middle.
        for generation in [2, 3] {
            let (id, answer) = requested.recv().await.unwrap();
            want(&control, generation, wanted.clone()).await;
            applied(&control, |applied| applied.generation == generation).await;
            let (_, module) = modules.iter().find(|(_, module)| id_of(module) == id).unwrap();
            answer.send(module.clone()).expect("the download goes on");
        }
        let has_plugin = |applied: &Applied| applied.refused.iter().all(|one| one.cluster.name != "neighbour");
        applied(&control, has_plugin).await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn constant_news_of_plugins_keep_no_failed_download_from_being_tried_again() {
    let plugged_node = Plugged::new();
    let (module, attempts) = (wasm("t", "1.0.0"), AtomicU64::new(0));
    let wanted = plugged(cluster("c", 1), &[("1.0.0", &module)]);
    let ask = move |_| {
        let is_first = attempts.fetch_add(1, Ordering::Relaxed) == 0;
        std::future::ready((!is_first).then(|| module.clone()).ok_or(FetchError::TimedOut)).boxed()
    };
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(Some(Source::Test(Arc::new(ask))));
    let other = ClusterName {
        tenant: TenantId::new(99),
        name: "noisy".to_owned(),
    };
    let news = async {
        let changed = &node.plugin_service.changed;
        loop {
            changed.send_modify(|all| _ = all.insert(other.clone()));
            drop(changed.subscribe().wait_for(BTreeSet::is_empty).await);
        }
    };
    while_applying(&control, &node, async {
        want(&control, 1, [wanted]).await;
        tokio::select! {
            () = applied(&control, |applied| applied.is_complete(1) && applied.refused.is_empty()) => {}
            () = news => {}
        }
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn compiled_modules_count_as_memory_of_each_tenant_that_has_them() {
    let plugged_node = Plugged::new();
    let modules = ["1.0.0", "2.0.0", "3.0.0", "4.0.0", "5.0.0"].map(|version| (version, wasm("t", version)));
    let with = |name: &str, stream: u32, at: usize| plugged(cluster(name, stream), &[(modules[at].0, &modules[at].1)]);
    let mut wanted = vec![with("a", 1, 0), with("b", 2, 1), with("c", 3, 2), with("d", 4, 3)];
    let options = DataNodeOptions {
        clients_memory_bytes_max: COMPILED_BYTES * 9 / 2,
        ..DataNodeOptions::new(NodeId::new(1), 1)
    };
    let node = plugged_node.world.node_with(options, plugged_node.world.log.clone());
    let control = plugged_node.control();
    control
        .source
        .send_replace(source(modules.clone().map(|(_, bytes)| bytes)));
    let is_running =
        |generation| move |applied: &Applied| applied.is_complete(generation) && applied.refused.is_empty();
    while_applying(&control, &node, async {
        want(&control, 1, wanted.clone()).await;
        applied(&control, is_running(1)).await;

        wanted.push(with("e", 5, 4));
        want(&control, 2, wanted.clone()).await;
        let is_decided = |applied: &Applied| applied.is_complete(2) && !reasons(applied).contains("not on this node");
        applied(&control, is_decided).await;
        assert!(reasons(&control.applied.borrow()).contains("less memory left"));
        connect(&wanted[4]).await.ask("T.READ k", NOT_READY).await;

        // Another tenant gets the module that was refused.
        wanted.push(wire::Cluster {
            tenant: wanted[0].tenant + 1,
            ..with("f", 6, 4)
        });
        want(&control, 3, wanted.clone()).await;
        let is_settled = |applied: &Applied| applied.is_complete(3) && applied.refused.len() == 1;
        applied(&control, is_settled).await;
        connect(&wanted[5]).await.ask("T.PUT k v", "+OK\r\n").await;

        wanted[..3].iter_mut().for_each(|cluster| cluster.plugins.clear());
        want(&control, 4, wanted.clone()).await;
        applied(&control, is_running(4)).await;
        connect(&wanted[4]).await.ask("T.PUT k v", "+OK\r\n").await;
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_module_that_takes_long_to_compile_delays_only_its_commands_and_is_not_reported() {
    let plugged_node = Plugged::new();
    let module = wasm("t", "1.0.0");
    let first = plugged(cluster("c", 1), &[("1.0.0", &module)]);
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(source([module.clone()]));
    while_applying(&control, &node, async {
        let busy = plugged_node.compiler.busy.lock().await;
        let plugins = Vec::new();
        want(
            &control,
            1,
            [wire::Cluster {
                plugins,
                ..first.clone()
            }],
        )
        .await;
        control.ready(&node).await;
        want(&control, 2, [first.clone()]).await;
        applied(&control, |applied| applied.is_compiling && applied.refused.is_empty()).await;
        node.ready().await;
        let mut peer = connect(&first).await;
        peer.ask("SET k v", "+OK\r\n").await;
        peer.ask("EVAL return(1) 0", ":1\r\n").await;
        peer.request("T.READ k").await;
        assert_eq!(node.plugins(), []);
        let second = cluster("d", 2);
        want(&control, 3, [first.clone(), second.clone()]).await;
        applied(&control, |applied| applied.generation == 3).await;
        node.ready().await;
        set(&second).await;
        drop(busy);
        applied(&control, |applied| applied.is_complete(3) && applied.refused.is_empty()).await;
        peer.expect("$1\r\nv\r\n").await;
    })
    .await;
    assert_eq!(plugged_node.compiler.compiled.load(Ordering::SeqCst), 1);
    node.stop().await;
}

#[tokio::test]
async fn a_module_that_compiles_for_ever_delays_readiness_only_for_a_while_and_no_client_of_the_last_node() {
    let plugged_node = Plugged::new();
    let module = wasm("t", "1.0.0");
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(source([module.clone()]));
    let busy = plugged_node.compiler.busy.lock().await;
    while_applying(&control, &node, async {
        want(&control, 1, [plugged(cluster("c", 1), &[("1.0.0", &module)])]).await;
        applied(&control, |applied| applied.is_compiling && applied.refused.is_empty()).await;
        node.ready().await;
    })
    .await;
    let told = Mutex::new(Vec::new());
    let tell = |is_needed| told.lock().unwrap().push(is_needed);
    let (mut ready, mut need) = (Box::pin(control.ready(&node)), Box::pin(control.follow_need(&tell)));
    assert!(futures::poll!(&mut ready).is_pending());
    for none_is_ready in [false, true, false] {
        let nodes = Vec::new();
        receive(
            &control,
            &node,
            down::Message::Engines(wire::Engines { nodes, none_is_ready }),
        )
        .await;
        assert!(futures::poll!(&mut need).is_pending());
    }
    assert_eq!(*told.lock().unwrap(), [false, true, false]);
    tokio::time::pause();
    tokio::time::timeout(Duration::from_secs(61), ready).await.unwrap();
    tokio::time::resume();
    drop(busy);
    node.stop().await;
}

#[tokio::test]
async fn the_previous_version_runs_until_the_next_one_is_available_and_is_then_removed() {
    let plugged_node = Plugged::new();
    let (old, new) = (wasm("t", "1.0.0"), wasm("t", "2.0.0"));
    let bare = cluster("c", 1);
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(source([old.clone()]));
    while_applying(&control, &node, async {
        want(&control, 1, [plugged(bare.clone(), &[("1.0.0", &old)])]).await;
        applied(&control, |applied| applied.is_complete(1) && applied.refused.is_empty()).await;
        control.ready(&node).await;
        let mut peer = connect(&bare).await;
        peer.ask("T.NOOP", "+1.0.0\r\n").await;
        want(&control, 2, [plugged(bare.clone(), &[("2.0.0", &new)])]).await;
        applied(&control, |applied| applied.is_complete(2)).await;
        peer.ask("T.NOOP", "+1.0.0\r\n").await;
        let busy = plugged_node.compiler.busy.lock().await;
        control.source.send_replace(source([new.clone()]));
        applied(&control, |applied| applied.is_compiling).await;
        peer.ask("T.NOOP", "+1.0.0\r\n").await;
        assert_eq!((&*node.plugins()[0].version, plugged_node.files().len()), ("1.0.0", 2));
        drop(busy);
        applied(&control, |applied| applied.refused.is_empty() && !applied.is_compiling).await;
        peer.ask("T.NOOP", "+2.0.0\r\n").await;
        until(|| plugged_node.files().len() == 1).await;
        want(&control, 3, [bare.clone()]).await;
        applied(&control, |applied| applied.generation == 3).await;
        peer.ask(
            "T.NOOP",
            "-ERR unknown command 'T.NOOP', with args beginning with: \r\n",
        )
        .await;
        assert_eq!((plugged_node.files(), node.plugins()), (Vec::new(), Vec::new()));
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_damaged_file_is_not_used_and_fetched_again() {
    let plugged_node = Plugged::new();
    let module = wasm("t", "1.0.0");
    let wanted = plugged(cluster("c", 1), &[("1.0.0", &module)]);
    let control = plugged_node.control();
    control
        .modules
        .as_ref()
        .unwrap()
        .store(id_of(&module), b"something else".to_vec())
        .await
        .unwrap();
    let node = plugged_node.world.node(1);
    control.source.send_replace(source([module.clone()]));
    while_applying(&control, &node, async {
        want(&control, 1, [wanted.clone()]).await;
        applied(&control, |applied| applied.is_complete(1) && applied.refused.is_empty()).await;
        control.ready(&node).await;
        connect(&wanted).await.ask("T.NOOP", "+1.0.0\r\n").await;
        assert_eq!(std::fs::read(&plugged_node.files()[0]).unwrap(), module);
        use std::os::unix::fs::PermissionsExt;
        let mode = std::fs::metadata(&plugged_node.files()[0])
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_damaged_file_counts_as_missing_before_any_tenant_reads_it() {
    let (plugged_node, id) = (Plugged::new(), id_of(b"module"));
    let before = plugged_node.control().modules.unwrap();
    before.store(id, b"something else".to_vec()).await.unwrap();
    let after_restart = plugged_node.control().modules.unwrap();
    assert!(after_restart.find(id).await.is_err());
}

#[tokio::test]
async fn an_invalid_or_mismatched_module_is_refused_with_a_reason_and_compiled_only_once() {
    let plugged_node = Plugged::new();
    let (unfit, other) = (b"{}".to_vec(), wasm("other", "1.0.0"));
    let bare = cluster("c", 1);
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    control.source.send_replace(source([unfit.clone(), other.clone()]));
    while_applying(&control, &node, async {
        want(&control, 1, [plugged(bare.clone(), &[("1.0.0", &unfit)])]).await;
        applied(&control, |applied| {
            reasons(applied).contains("its module cannot be used: the manifest")
        })
        .await;
        control.ready(&node).await;
        connect(&bare).await.ask("T.NOOP", NOT_READY).await;
        want(&control, 2, [plugged(bare.clone(), &[("1.0.0", &other)])]).await;
        applied(&control, |applied| {
            reasons(applied).contains("its module belongs to other 1.0.0")
        })
        .await;
        want(&control, 3, [plugged(bare.clone(), &[("1.0.0", &other)])]).await;
        applied(&control, |applied| applied.generation == 3).await;
    })
    .await;
    assert_eq!(plugged_node.compiler.compiled.load(Ordering::SeqCst), 2);
    node.stop().await;
}

#[tokio::test]
async fn an_invalid_plugin_is_refused_and_its_cluster_is_hosted() {
    let plugged_node = Plugged::new();
    let mut wanted = plugged(cluster("c", 1), &[("1.0.0", b"x"), ("2.0.0", b"y")]);
    wanted.plugins[0].sha256 = vec![1; 31].into();
    let (node, control) = (plugged_node.world.node(1), plugged_node.control());
    while_applying(&control, &node, async {
        want(&control, 1, [wanted.clone()]).await;
        control.ready(&node).await;
        set(&wanted).await;
        let said = reasons(&control.applied.borrow());
        assert!(
            said.starts_with("Some(\"t\"): the module of plugin t has no valid SHA-256 hash: it has 31 bytes"),
            "{said}"
        );
    })
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_fetched_module_is_complete_and_has_the_requested_hash() {
    let part = |bytes: &[u8]| ModulePart {
        bytes: bytes.to_vec().into(),
    };
    let right = id_of(b"whole");
    let cases = [
        (vec![Ok(part(b"who")), Ok(part(b"le"))], Ok(b"whole".to_vec())),
        (vec![Ok(part(b"who"))], Err(FetchError::WrongHash)),
        (vec![Ok(part(b"whole!"))], Err(FetchError::WrongHash)),
        (vec![], Err(FetchError::WrongHash)),
        (
            vec![Ok(part(&vec![0; MODULE_BYTES_MAX])), Ok(part(b"!"))],
            Err(FetchError::TooLarge),
        ),
    ];
    for (parts, outcome) in cases {
        let parts = stream::iter(parts.into_iter().map(|part: Result<_, std::fmt::Error>| part));
        assert_eq!(collect(parts, right).await, outcome);
    }
    let broken = stream::iter([Ok(part(b"whole")), Err(std::fmt::Error)]);
    assert!(matches!(collect(broken, right).await, Err(FetchError::Refused { .. })));
}
