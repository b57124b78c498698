//! Manifests: the description of a snapshot, with the checksums that verify its RDB file.
//! Guarantees that a manifest is written only after the RDB file was read back and loaded. Manifests are readable JSON with their own
//! checksum. Unknown fields are ignored, and newer formats are refused by their number.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use tenure_log::{Chain, EngineVersion};
use tenure_types::{Lsn, StreamId, TenantId, WallTime};

/// Format of manifests. Changes only if older versions would misinterpret a manifest; new fields do not change it.
const FORMAT: u32 = 1;

/// Text before the checksum, and the value of the checksum while it is calculated.
const CHECKSUM_FIELD: &str = "\"manifest_crc32c\": \"";
const NO_CHECKSUM: &str = "00000000";

/// Description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// Stream of the snapshot.
    pub stream: StreamId,
    /// Tenant of the stream.
    pub tenant: TenantId,
    /// Name of the cluster, for display.
    pub cluster: String,
    /// Name of the shard, for display.
    pub shard: String,
    /// Position of the last record in the snapshot; `None` if it contains only the data that the stream began with.
    pub lsn: Option<Lsn>,
    /// Chain checksum of the stream at this position. If the next record does not match it, the snapshot belongs to another history.
    pub chain: Chain,
    /// Time when the newest record in the snapshot was written.
    pub written_at: WallTime,
    /// Time when the snapshot was started. It contains every record that was committed by then.
    pub begun_at: WallTime,
    /// Hash slots of the shard, as the first and last slot of each range.
    pub slots: Vec<RangeInclusive<u16>>,
    /// Newest engine version that wrote any record in the snapshot.
    pub engine_version: EngineVersion,
    /// Name of the RDB file in the object store.
    pub file: String,
    /// Size of the RDB file.
    pub bytes: u64,
    /// CRC-32C of the RDB file.
    pub crc32c: u32,
    /// Number of keys.
    pub keys: u64,
    /// Digest of the data: [`Image::digest`](tenure_engine::Image::digest).
    pub digest: u64,
    /// Memory used by the data.
    pub memory_bytes: u64,
    /// Bytes that the log had charged for the stream's records up to `lsn`. The difference to the current value is the size of the log to
    /// replay.
    pub appended_bytes: u64,
    /// Whether the stream began with data, so that its records alone cannot reproduce its contents.
    pub begins_with_data: bool,
}

/// Error for a manifest that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The manifest was written by a later version.
    #[error("the manifest has format {format}, but this version supports only up to {FORMAT}")]
    Newer {
        /// Format of the manifest.
        format: u32,
    },
    /// The manifest is damaged.
    #[error("the manifest is damaged: its checksum is {found}, not {stored}")]
    Checksum {
        /// Checksum in the manifest.
        stored: String,
        /// Checksum of its contents.
        found: String,
    },
    /// The text is not a manifest.
    #[error("the manifest cannot be read")]
    Unreadable(#[from] serde_json::Error),
    /// A field has an invalid value.
    #[error("the manifest cannot be read: {value:?} is not a valid {what}")]
    Value {
        /// Expected kind of value.
        what: &'static str,
        /// Value in the manifest.
        value: String,
    },
    /// The manifest describes another snapshot than its name says.
    #[error("the manifest {manifest} describes another snapshot")]
    Misplaced {
        /// Name of the manifest.
        manifest: String,
    },
    /// The manifest was removed while it was being read.
    #[error("the manifest was removed")]
    Removed,
}

impl Manifest {
    pub(crate) fn encode(&self) -> Result<String, serde_json::Error> {
        let open = serde_json::to_string_pretty(&Stored::from(self))?;
        let sum = checksum(&open);
        Ok(open.replacen(&field(NO_CHECKSUM), &field(&sum), 1))
    }

    pub(crate) fn decode(text: &str) -> Result<Self, ManifestError> {
        let Head {
            format,
            manifest_crc32c,
        } = serde_json::from_str(text)?;
        if format > FORMAT {
            return Err(ManifestError::Newer { format });
        }
        let found = checksum(&text.replacen(&field(&manifest_crc32c), &field(NO_CHECKSUM), 1));
        if found != manifest_crc32c {
            let stored = manifest_crc32c;
            return Err(ManifestError::Checksum { stored, found });
        }
        serde_json::from_str::<Stored>(text)?.try_into()
    }
}

fn field(sum: &str) -> String {
    format!("{CHECKSUM_FIELD}{sum}\"")
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// Fields that are needed before the rest can be read.
#[derive(Deserialize)]
struct Head {
    format: u32,
    manifest_crc32c: String,
}

/// Stored form of a manifest. Numbers with up to 64 bits are stored as text, since many JSON parsers would round them.
#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    manifest_crc32c: String,
    stream: String,
    tenant: String,
    cluster: String,
    shard: String,
    lsn: u64,
    chain: String,
    written_at_millis: u64,
    begun_at_millis: u64,
    slots: Vec<(u16, u16)>,
    engine_version: u16,
    file: String,
    bytes: u64,
    crc32c: String,
    keys: u64,
    digest: String,
    memory_bytes: u64,
    appended_bytes: u64,
    begins_with_data: bool,
}

impl From<&Manifest> for Stored {
    fn from(manifest: &Manifest) -> Self {
        Self {
            format: FORMAT,
            manifest_crc32c: NO_CHECKSUM.to_owned(),
            stream: manifest.stream.to_string(),
            tenant: manifest.tenant.to_string(),
            cluster: manifest.cluster.clone(),
            shard: manifest.shard.clone(),
            lsn: Lsn::count(manifest.lsn),
            chain: manifest.chain.to_string(),
            written_at_millis: manifest.written_at.as_unix_millis(),
            begun_at_millis: manifest.begun_at.as_unix_millis(),
            slots: manifest
                .slots
                .iter()
                .map(|range| (*range.start(), *range.end()))
                .collect(),
            engine_version: manifest.engine_version.get(),
            file: manifest.file.clone(),
            bytes: manifest.bytes,
            crc32c: format!("{:08x}", manifest.crc32c),
            keys: manifest.keys,
            digest: format!("{:016x}", manifest.digest),
            memory_bytes: manifest.memory_bytes,
            appended_bytes: manifest.appended_bytes,
            begins_with_data: manifest.begins_with_data,
        }
    }
}

impl TryFrom<Stored> for Manifest {
    type Error = ManifestError;

    fn try_from(stored: Stored) -> Result<Self, ManifestError> {
        Ok(Self {
            stream: read("stream", stored.stream, |text| text.parse().ok())?,
            tenant: read("tenant", stored.tenant, |text| text.parse().ok())?,
            cluster: stored.cluster,
            shard: stored.shard,
            lsn: Lsn::new(stored.lsn),
            chain: Chain::from_stored(read("chain", stored.chain, hex)?),
            written_at: WallTime::from_unix_millis(stored.written_at_millis),
            begun_at: WallTime::from_unix_millis(stored.begun_at_millis),
            slots: stored.slots.into_iter().map(|(first, last)| first..=last).collect(),
            engine_version: EngineVersion::new(stored.engine_version),
            file: stored.file,
            bytes: stored.bytes,
            crc32c: read("checksum", stored.crc32c, |text| u32::from_str_radix(text, 16).ok())?,
            keys: stored.keys,
            digest: read("digest", stored.digest, hex)?,
            memory_bytes: stored.memory_bytes,
            appended_bytes: stored.appended_bytes,
            begins_with_data: stored.begins_with_data,
        })
    }
}

fn read<T>(what: &'static str, value: String, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, ManifestError> {
    parse(&value).ok_or(ManifestError::Value { what, value })
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::GroupId;

    fn manifest() -> Manifest {
        let stream = StreamId::new(GroupId::new(2), 17);
        Manifest {
            stream,
            tenant: TenantId::new(7),
            cluster: "orders".to_owned(),
            shard: "0001".to_owned(),
            lsn: Lsn::new(1234),
            chain: Chain::start_of(stream),
            written_at: WallTime::from_unix_millis(1_700_000_000_123),
            begun_at: WallTime::from_unix_millis(1_700_000_001_000),
            slots: vec![0..=8191, 10000..=10000],
            engine_version: EngineVersion::new(1),
            file: "v1/streams/x.rdb".to_owned(),
            bytes: 123_456,
            crc32c: 0xdead_beef,
            keys: 99,
            digest: u64::MAX - 1,
            memory_bytes: 200_000,
            appended_bytes: 345_678,
            begins_with_data: false,
        }
    }

    /// These bytes are stored in object stores. If this test fails, existing snapshots can no longer be read.
    #[test]
    fn stored_manifests_do_not_change() {
        let stored = include_str!("manifest/format1.json");
        assert_eq!(manifest().encode().unwrap(), stored.trim_end());
        assert_eq!(Manifest::decode(stored.trim_end()).unwrap(), manifest());
    }

    #[test]
    fn unknown_fields_are_ignored_and_a_newer_format_is_refused() {
        let more = manifest().encode().unwrap();
        let more = more.replacen("\"stream\"", "\"colour\": [\"blue\"],\n  \"stream\"", 1);
        let open = more.replacen(&field(&sum_of(&more)), &field(NO_CHECKSUM), 1);
        let more = open.replacen(&field(NO_CHECKSUM), &field(&checksum(&open)), 1);
        assert_eq!(Manifest::decode(&more).unwrap(), manifest());

        let newer = r#"{"format": 2, "manifest_crc32c": "", "all": "else"}"#;
        let error = Manifest::decode(newer).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the manifest has format 2, but this version supports only up to 1"
        );
    }

    fn sum_of(text: &str) -> String {
        serde_json::from_str::<Head>(text).unwrap().manifest_crc32c
    }

    #[test]
    fn any_flipped_bit_is_detected() {
        let good = manifest().encode().unwrap();
        for at in 0..good.len() {
            for bit in 0..7 {
                let mut bytes = good.clone().into_bytes();
                bytes[at] ^= 1 << bit;
                let Ok(text) = String::from_utf8(bytes) else { continue };
                assert!(Manifest::decode(&text).is_err(), "bit {bit} of byte {at}");
            }
        }
    }
}
