//! RDB files, compressed or not, as an import reads them. The seeds have the checksum 0, which means none.
//! Checks the limit of memory, that the result doesn't depend on how the bytes are split, and that the data survives a snapshot.

use std::fs;
use std::io::{self, Read};
use std::path::Path;

use tenure_engine::Image;
use tenure_engine::rdb::{self, Limits};

use crate::Target;
use crate::compression::decompressed;
use crate::shard::image;

pub(crate) const TARGET: Target = Target {
    name: "rdb",
    run,
    seeds,
    words: "REDIS0004 REDIS0014 REDIS0015 VALKEY080 VALKEY081 VCS\x01\x01\0\x01 \0\0\0\0\0\0\0\0",
};

const LIMITS: Limits = Limits {
    memory_bytes_max: 1 << 20,
    bytes_max: 1 << 20,
};

fn run(input: &[u8]) -> bool {
    let imported = import(input);
    let split = import(Slow(input));
    assert_eq!(imported.as_ref().map(Image::digest), split.as_ref().map(Image::digest));
    // Keys that are not wanted are skipped by other code.
    let skipped = decompressed(input).map(|file| rdb::read_within(LIMITS, file, &mut image(), |_, _| false));
    let Some(imported) = imported else { return false };
    skipped.unwrap().unwrap();
    assert!(imported.memory_bytes() <= LIMITS.memory_bytes_max);
    assert_survives_snapshot(&imported);
    true
}

fn import(file: impl Read) -> Option<Image> {
    let mut image = image();
    rdb::read_within(LIMITS, decompressed(file).ok()?, &mut image, |_, _| true).ok()?;
    Some(image)
}

/// Checks that a snapshot of an image is read back as the same data.
pub(crate) fn assert_survives_snapshot(written: &Image) {
    let (mut snapshot, mut read) = (Vec::new(), image());
    rdb::write(written, &[], &mut snapshot).unwrap();
    rdb::read(snapshot.as_slice(), &mut read, |_, _| true).unwrap();
    assert_eq!(written.digest(), read.digest());
}

/// Reader that returns 1 to 16 bytes at a time.
struct Slow<'i>(&'i [u8]);

impl Read for Slow<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = into.len().min(self.0.len() % 16 + 1);
        self.0.read(&mut into[..bytes])
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = saved_by_servers();
    // Files before version 5 have no checksum.
    for file in seeds.iter_mut().filter(|file| !file.starts_with(b"REDIS0002")) {
        *file.last_chunk_mut().unwrap() = [0; 8];
    }
    seeds.extend(files("dataplane/snapshots/src/tests/compressed", &["gz", "lz4", "zst"]));
    seeds
}

/// Returns the files that versions of Redis and Valkey have saved for the tests of the engine.
pub(crate) fn saved_by_servers() -> Vec<Vec<u8>> {
    files("dataplane/engine/tests/rules/golden/rdb", &["rdb"])
}

fn files(folder: &str, extensions: &[&str]) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(folder));
    let mut paths: Vec<_> = entries.unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| {
        extensions
            .iter()
            .any(|wanted| path.extension() == Some(wanted.as_ref()))
    });
    paths.sort();
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}
