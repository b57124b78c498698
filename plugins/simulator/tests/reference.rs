//! Compares the simulator's misses on a public trace with published results of libCacheSim.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use tenure_simulator::{Trace, simulate};

/// Cache sizes, from 128 to 1,024 MiB.
const CACHE_BYTES: [u64; 4] = [128 << 20, 256 << 20, 640 << 20, 1024 << 20];

/// Misses in libCacheSim (`test/test_evictionAlgo.c`), and the tolerated difference in hundredths of a percent of all
/// requests.
///
/// FIFO and SIEVE must match exactly. LRU and GDSF are exact in libCacheSim, but choose among samples here. For the
/// small queue of S3-FIFO, libCacheSim reserves a tenth of the capacity, and this simulator a tenth of the memory of
/// all keys, because a cluster's memory also holds tables. The optimum differs where the size of an object changes.
const REFERENCE: [(&str, [u64; 4], u64); 6] = [
    ("fifo", [93_403, 89_386, 72_498, 72_140], 0),
    ("allkeys-sieve", [91_699, 86_720, 69_945, 64_376], 0),
    ("allkeys-s3fifo", [90_117, 80_915, 69_815, 56_045], 100),
    ("allkeys-lru", [93_374, 89_783, 72_494, 71_704], 150),
    ("allkeys-gdsf", [89_070, 84_750, 67_923, 58_721], 100),
    ("optimum", [79_256, 70_724, 59_645, 48_974], 10),
];

#[test]
fn misses_match_those_of_libcachesim() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/traces/cloudPhysicsIO.oracleGeneral.bin.zst");
    let trace = Trace::read(&path, None).unwrap();
    let report = simulate(&trace, &CACHE_BYTES, None, |_, _| ());
    for (policy, reference, hundredths) in REFERENCE {
        let row = report.rows.iter().find(|row| row.policy == policy).unwrap();
        for (misses, reference) in row.misses.iter().zip(reference) {
            let difference = misses.abs_diff(reference) * 10_000;
            assert!(
                difference <= hundredths * report.requests,
                "{policy}: {:?}, not {reference}",
                row.misses
            );
        }
    }
}
