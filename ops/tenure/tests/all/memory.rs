//! Memory that grows and shrinks by itself, with real processes, at the URL and with TLS.

use redis::{AsyncCommands, cmd, pipe};

use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until_true;

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_load_of_many_times_the_memory_is_never_refused_and_the_memory_shrinks_again() {
    let mut plane = Plane::without_data_nodes("memory", Shape::default()).await;
    let limits = toml::toml!(shrink_after_seconds = 1);
    plane.configure_control("limits", limits).await;
    plane.start_nodes().await;
    let flags = ["--mode", "standalone", "--memory", "2mb", "--memory-max", "1gb"];
    let cluster = plane.shell.create("shop", &flags);
    let mut client = cluster.at_url().await;
    // The first batch is a transaction of five times the memory.
    for keys in [0..1000, 1000..4000] {
        let mut writes = pipe();
        if keys.start == 0 {
            writes.atomic();
        }
        keys.for_each(|key| _ = writes.set(key, "v".repeat(10_000)).ignore());
        writes.query_async::<()>(&mut client).await.unwrap();
    }
    assert_eq!(cmd("DBSIZE").query_async::<u64>(&mut client).await.unwrap(), 4000);
    let shown = plane.shell.run(&["cluster", "show", "shop"]).out;
    assert!(shown.contains("64MiB per shard (2MiB to 1GiB)"), "{shown}");

    let () = client.del(Vec::from_iter(1..4000)).await.unwrap();
    until_true("the nodes have the lower bound", async || {
        let info: String = cmd("INFO").query_async(&mut client).await.unwrap();
        info.contains("maxmemory:2097152")
    })
    .await;
    assert_eq!(client.strlen::<_, u64>(0).await.unwrap(), 10_000);
    let events = plane.events();
    let count = |kind| events.iter().filter(|event| event.kind == kind).count();
    assert_eq!(["memory-growing", "memory-shrinking"].map(count), [5, 5], "{events:#?}");
}
