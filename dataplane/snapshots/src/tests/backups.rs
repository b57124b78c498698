//! Backups of the control plane.

use std::io::{Cursor, Read};

use object_store::path::Path;
use tenure_types::{Timeline, WallTime};

use super::world::World;
use crate::objects::PIECE_BYTES;
use crate::{BackupError, BackupName, Backups, RecoveryKey, Store};

const HOUR_MILLIS: u64 = 3_600_000;

async fn backups() -> (Backups, Store) {
    let world = World::new(1);
    world.accept_store().await;
    (
        Backups::new(world.clean.clone(), &RecoveryKey::new([1; 32])),
        world.clean,
    )
}

fn name(timeline: u32, millis: u64) -> BackupName {
    BackupName {
        timeline: Timeline::new(timeline),
        at: WallTime::from_unix_millis(millis),
    }
}

async fn read(backups: &Backups, name: BackupName) -> Result<Vec<u8>, BackupError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    backups.read(name, file.reopen().unwrap()).await?;
    Ok(std::fs::read(file).unwrap())
}

#[tokio::test]
async fn a_backup_is_read_only_with_its_key_under_its_name_and_whole() {
    let (backups, store) = backups().await;
    let path = |name: BackupName| Path::from(format!("v1/control/{name}.backup"));
    for (at, bytes) in [0, PIECE_BYTES - 28, PIECE_BYTES + 5].into_iter().enumerate() {
        let content = vec![b'x'; bytes];
        let added = backups
            .add(name(0, at as u64), |_| true, Cursor::new(content.clone()))
            .await
            .unwrap();
        assert!(read(&backups, added).await.unwrap() == content, "{bytes} bytes");
    }
    let (last, other) = (name(0, 2), name(0, 9));
    let stored = store.objects.get(&path(last), u64::MAX).await.unwrap();
    assert!(!stored[..4096].windows(8).any(|part| part == b"xxxxxxxx"));
    let stranger = Backups::new(store.clone(), &RecoveryKey::new([2; 32]));
    assert!(matches!(read(&stranger, last).await, Err(BackupError::NotAuthentic(_))));
    let flipped = [&stored[..100], &[!stored[100]], &stored[101..]].concat().into();
    for (name, bytes) in [
        (other, stored.clone()),
        (last, stored.slice(..PIECE_BYTES)),
        (last, stored.slice(..0)),
        (last, flipped),
    ] {
        store.objects.put(&path(name), bytes).await.unwrap();
        assert!(matches!(read(&backups, name).await, Err(BackupError::NotAuthentic(_))));
    }
}

#[tokio::test]
async fn a_backup_that_fails_or_is_for_another_store_leaves_nothing() {
    let (backups, _) = backups().await;
    let unreadable = Cursor::new("begins well").chain(std::fs::File::open("/").unwrap());
    assert!(matches!(
        backups.add(name(0, 1), |_| true, unreadable).await,
        Err(BackupError::Content(_))
    ));
    assert!(matches!(
        backups.add(name(0, 1), |_| false, &b""[..]).await,
        Err(BackupError::OtherStore)
    ));
    assert_eq!(backups.list().await.unwrap(), []);
}

#[tokio::test]
async fn the_newest_and_the_last_of_each_day_are_kept_and_an_earlier_timeline_never_wins() {
    let (backups, _) = backups().await;
    let add = async |name| backups.add(name, |_| true, &b""[..]).await.unwrap();
    let recovered = add(name(1, 0)).await;
    for hour in 0..240 {
        add(name(0, hour * HOUR_MILLIS)).await;
    }
    let names = backups.list().await.unwrap();
    let hours = Vec::from_iter(names[1..].iter().map(|name| name.at.as_unix_millis() / HOUR_MILLIS));
    assert_eq!(
        (names[0], hours),
        (
            recovered,
            vec![239, 238, 237, 236, 235, 234, 233, 215, 191, 167, 143, 119, 95, 71]
        )
    );
    assert!(add(name(0, 0)).await > names[1], "the clock was set back");
}

#[test]
fn keys_and_names_have_one_text() {
    let text = RecoveryKey::new([0xa5; 32]).reveal();
    assert_eq!(format!(" {text}\n").parse::<RecoveryKey>().unwrap().reveal(), text);
    for wrong in ["", &text[..text.len() - 1], &text[1..], &text.replace("a5", "ü")] {
        wrong.parse::<RecoveryKey>().unwrap_err();
    }
    assert_eq!("0002-0000000000003".parse(), Ok(name(2, 3)));
    assert!("2-3".parse::<BackupName>().is_err());
}
