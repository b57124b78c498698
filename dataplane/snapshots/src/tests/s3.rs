//! Snapshots in a bucket, over the S3 protocol. Needs a server process, and is skipped if that is not installed.

mod server;

use self::server::S3Server;
use super::STREAM;
use super::world::{OPTIONS, World, Writer, order_of};
use crate::{Bucket, Store};

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_made_and_loaded_over_s3() {
    let Some(server) = S3Server::start() else {
        return;
    };
    let bucket = Bucket {
        bucket: "snapshots".to_owned(),
        prefix: "tenure/one".to_owned(),
        region: "eu-central-1".to_owned(),
        endpoint: Some(format!("http://{}", server.address)),
        access_key: "key".to_owned(),
        secret_key: "secret".to_owned(),
        allow_http: true,
    };
    let store = Store::in_bucket(&bucket).unwrap();
    let error = store.newest(STREAM, OPTIONS).await.unwrap_err();
    assert!(
        matches!(error, crate::LoadError::Store(_)),
        "a missing bucket is not an empty one: {error}"
    );
    server.make_bucket("snapshots");
    assert!(store.newest(STREAM, OPTIONS).await.unwrap().is_none());

    let world = World::over(bucket.open().unwrap(), 1);
    let mut writer = Writer::of(&world, STREAM, true).await;
    let order = tenure_wire::control_v1::StreamOrder {
        restore_window_seconds: 1000,
        ..order_of(STREAM)
    };
    world.order(&[order]);
    for _ in 0..4 {
        writer.write_some(40).await;
        world.settle().await;
        assert_eq!(world.reported(STREAM).failure, None);
    }
    // Large enough for several parts.
    writer.write_large(18).await;
    world.settle().await;
    assert_eq!(world.reported(STREAM).failure, None);
    let loaded = store.newest(STREAM, OPTIONS).await.unwrap().unwrap();
    assert_eq!(loaded.image.digest(), writer.digest());
    let contents = store.contents(STREAM).await.unwrap();
    assert!(!contents.parts.is_empty());
    // Of several concurrent writes of one object, exactly one succeeds.
    let path = object_store::path::Path::from("v1/streams/one");
    let puts = (0..8_u8).map(|number| store.objects.create(&path, vec![number; 10].into()));
    let won = futures::future::join_all(puts).await.into_iter().filter(Result::is_ok);
    assert_eq!(won.count(), 1);

    store.remove_all(STREAM).await.unwrap();
    assert!(store.newest(STREAM, OPTIONS).await.unwrap().is_none());
}
