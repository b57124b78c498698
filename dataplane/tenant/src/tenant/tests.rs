//! Orders to a tenant with real workers. Its node answers no notice.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::layout::ClusterLayout;
use crate::messages::{Answer, AttachedPlugin, Compiled, Notices, PluginId, PluginState, Unused};
use crate::testing::plugins::{FakeCompiler, FakePlugin, wasm};
use crate::testing::{cluster, process, until};

fn host(tenant: &Tenant, layout: &ClusterLayout) -> Result<Answer<Unused>, Failed> {
    let ((ended, has_ended), plugins) = (reply(), Vec::new());
    let layout = Arc::new(layout.clone());
    tenant.try_execute(Order::Host(NewReplica {
        stream: layout.shards[0].stream,
        cluster: Cluster { layout, plugins },
        is_resting: false,
        ended,
    }))?;
    Ok(has_ended)
}

#[tokio::test]
async fn a_second_replica_of_a_stream_is_refused_until_the_first_has_ended() {
    let (tenant, layout) = (
        Tenant::new(cluster().tenant, process(), Node::new(Arc::new(drop))),
        cluster(),
    );
    let first = host(&tenant, &layout).unwrap();
    assert!(matches!(host(&tenant, &layout), Err(Failed::Invalid)));
    tenant.remove(layout.shards[0].stream);
    assert!(first.await.is_none(), "it was not unused");
    host(&tenant, &layout).unwrap();
}

#[tokio::test]
async fn a_tenant_that_is_dropped_ends_its_replicas_and_its_threads() {
    let notices: Notices = Arc::new(drop);
    let tenant = Tenant::new(cluster().tenant, process(), Node::new(Arc::clone(&notices)));
    let replica = host(&tenant, &cluster()).unwrap();
    drop(tenant);
    assert!(replica.await.is_none());
    until(|| Arc::strong_count(&notices) == 1).await;
}

#[tokio::test]
async fn a_runtime_of_plugins_starts_at_the_first_plugin_and_compiles_each_module_once() {
    let (compiler, starts) = (Arc::<FakeCompiler>::default(), Arc::<AtomicUsize>::default());
    let (mut process, made, counted) = (process(), Arc::clone(&compiler), Arc::clone(&starts));
    process.plugin_host = Arc::new(move || {
        counted.fetch_add(1, Ordering::SeqCst);
        Ok(Arc::clone(&made) as _)
    });
    let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
    let notices = move |notice| {
        if let Notice::ReadModule(id, reply) = notice {
            reply.send(Some(wasm(if id.0 == 3 { "u" } else { "t" }, "1.0.0")));
        } else if let Notice::Compiled(_, compiled) = notice {
            sender.send(compiled).unwrap();
        }
    };
    let tenant = Tenant::new(cluster().tenant, process, Node::new(Arc::new(notices)));
    let _replica = host(&tenant, &cluster()).unwrap();
    tenant.modules.resume();
    assert_eq!(starts.load(Ordering::SeqCst), 0);
    let attached = |(id, name)| AttachedPlugin {
        id: PluginId(id),
        layout: FakePlugin::new(name, "1.0.0").layout(),
        is_on: true,
        may_evict: true,
        state: PluginState::default(),
    };
    let (layout, plugins) = (Arc::new(cluster()), [(1, "t"), (2, "t"), (3, "u")].map(attached).into());
    tenant.configure(Cluster { layout, plugins }).unwrap();
    for _ in 0..3 {
        assert_eq!(results.recv().await, Some(Compiled::Commands));
    }
    assert_eq!(
        [&*starts, &compiler.compiled].map(|count| count.load(Ordering::SeqCst)),
        [1, 2]
    );
    // The thread has ended.
    until(|| Arc::strong_count(&tenant.modules) == 1).await;
}
