//! Compressed RDB files.
//! The samples are [`plain`], compressed by the reference programs: `lz4 -B4 -BD -BX` 1.9.4, `zstd` 1.5.4 and `gzip` 1.12. Valkey's header is
//! added here, as `compression_stream.h` of Valkey 9.2 describes it.

use std::io::{Read, Result};

use crate::decompressed;

pub(super) const LZ4: &[u8] = include_bytes!("compressed/dump.rdb.lz4");
const ZSTANDARD: &[u8] = include_bytes!("compressed/dump.rdb.zst");
const GZIP: &[u8] = include_bytes!("compressed/dump.rdb.gz");

/// Returns a file with the key `foo`, and without a checksum of its own. It fills several blocks.
fn plain() -> Vec<u8> {
    let start = b"VALKEY081\x00\x03foo\x80\x00\x03\x0d\x40";
    [&start[..], &b"0123456789".repeat(20_000), b"\xff\0\0\0\0\0\0\0\0"].concat()
}

fn read(file: &[u8]) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    decompressed(file)?.read_to_end(&mut content)?;
    Ok(content)
}

#[test]
fn the_format_is_recognized_with_or_without_the_header_of_valkey() {
    let of_valkey = |codec, data: &[u8]| [&[b'V', b'C', b'S', 1, codec, 0, 1], data].concat();
    for file in [
        &plain(),
        LZ4,
        ZSTANDARD,
        GZIP,
        &of_valkey(1, LZ4),
        &of_valkey(2, ZSTANDARD),
    ] {
        assert!(read(file).unwrap() == plain(), "{:?}", &file[..7]);
    }
    assert_eq!(read(b"RE").unwrap(), b"RE");
    let error = read(&[b"VCS\x02\x01\x00\x01", LZ4].concat()).unwrap_err();
    assert_eq!(error.to_string(), "it has an unknown header of Valkey's compression");
}

#[test]
fn all_frames_of_zstandard_and_gzip_are_read() {
    for file in [ZSTANDARD, GZIP] {
        assert!(read(&file.repeat(2)).unwrap() == plain().repeat(2));
    }
}

/// The parser of RDB files refuses whatever doesn't begin and end as such a file does.
#[test]
fn a_changed_or_cut_file_never_gives_other_data() {
    let plain = plain();
    for file in [LZ4, ZSTANDARD, GZIP] {
        // Each read unpacks the whole file, so bytes in the middle are left out.
        for at in (0..file.len()).filter(|at| *at < 50 || *at + 20 > file.len()) {
            let mut changed = file.to_vec();
            changed[at] ^= 4;
            for damaged in [&changed, &file[..at]] {
                let content = read(damaged).unwrap_or_default();
                assert!(
                    plain.starts_with(&content) || content == damaged,
                    "byte {at} of {:?}",
                    &file[..4]
                );
            }
        }
    }
}
