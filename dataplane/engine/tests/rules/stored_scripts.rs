//! Scripts of SCRIPT LOAD: their limit, their undo, and their way through snapshots.

use tenure_engine::{Image, MetadataChange, rdb};

use crate::harness::options;

/// Stores a script of 10,000 bytes, with room for three.
fn store(image: &mut Image, name: &str) {
    let (name, code, bytes_max) = (name.as_bytes(), &[b' '; 10_000], 35_000);
    image
        .write_metadata(MetadataChange::StoreScript { name, code, bytes_max })
        .unwrap();
}

fn with(names: &[&str]) -> Image {
    let mut image = Image::new(options());
    names.iter().for_each(|name| store(&mut image, name));
    image
}

fn names(image: &Image) -> String {
    let names = image.metadata().scripts.iter();
    names.map(|(name, _)| String::from_utf8_lossy(name)).collect()
}

#[test]
fn scripts_count_as_memory_and_the_oldest_make_room() {
    let mut image = with(&["c", "a", "b", "d"]);
    assert_eq!(names(&image), "abd");
    assert!(image.memory_bytes() >= with(&[]).memory_bytes() + 30_000);
    let (name, code, bytes_max) = (b"e", b"too large", 1);
    image
        .write_metadata(MetadataChange::StoreScript { name, code, bytes_max })
        .unwrap();
    assert_eq!(names(&image), "e", "the newest one stays");
    image.write_metadata(MetadataChange::ClearScripts).unwrap();
    assert_eq!(image.memory_bytes(), with(&[]).memory_bytes());
}

#[test]
fn a_node_that_has_loaded_a_snapshot_removes_the_same_scripts() {
    let (mut primary, mut replica, mut file) = (with(&["c", "a", "b"]), with(&[]), Vec::new());
    rdb::write(&primary, &[], &mut file).unwrap();
    let read = rdb::read(&file[..], &mut replica, |_, _| true).unwrap();
    assert_eq!(read.facts, []);
    store(&mut primary, "d");
    store(&mut replica, "d");
    assert_eq!(
        (names(&replica), replica.digest()),
        ("abd".to_owned(), primary.digest())
    );
    assert_ne!(primary.digest(), with(&[]).digest());
}

#[test]
fn an_undo_restores_the_scripts_in_their_order() {
    let mut image = with(&["c", "a", "b"]);
    let before = (names(&image), image.digest(), image.memory_bytes());
    image.begin_undoable(usize::MAX);
    store(&mut image, "b");
    store(&mut image, "d");
    image.write_metadata(MetadataChange::ClearScripts).unwrap();
    store(&mut image, "a");
    image.roll_back();
    assert_eq!((names(&image), image.digest(), image.memory_bytes()), before);
}
