//! Versions of DUMP payloads and RDB files.
//! Redis and Valkey share all formats up to version 11. Since then each has its own versions, and they use the same bytes for different
//! formats.
//!
//! | version | server | new |
//! |---|---|---|
//! | 12 | Redis 7.4 | fields that expire |
//! | 13, 14 | Redis 8.6, 8.8 | metadata of keys, more state in streams, arrays |
//! | 15 | Redis 8.10 | templates of hashes |
//! | 16, 17 | Redis 8.12 | compressed bitmaps, members that expire, keys that are never evicted |
//! | 80 | Valkey 9.0 | fields that expire, slots that are being imported |
//! | 81 | Valkey 9.2 | path hashes |

/// Family of servers that reads a file. Matters only for hashes whose fields expire: all other values have a common format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dialect {
    /// Redis. Fields that expire need 7.4 or newer.
    Redis,
    /// Valkey. Fields that expire need 9.0 or newer.
    #[default]
    Valkey,
}

/// Server for which a file is written. The default is that of snapshots, exports and payloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Target {
    /// Family of the server.
    pub dialect: Dialect,
    /// Whether the server is Redis since 8.8 or Valkey since 9.1. These expect one byte less than older ones after a string of 16,378 or
    /// 2,097,146 bytes in a stream. No version number tells the two forms apart, and servers crash on the wrong one.
    pub has_short_lengths: bool,
}

impl Dialect {
    /// Returns the family that writes a version, or `None` if the version can't be read.
    pub(crate) const fn of(version: u16) -> Option<Self> {
        match version {
            1..=17 => Some(Self::Redis),
            80..=81 => Some(Self::Valkey),
            _ => None,
        }
    }

    /// Describes a format of values that this family has and Tenure can't read.
    pub(crate) const fn unsupported(self, format: u8) -> Option<&'static str> {
        Some(match (self, format) {
            (_, 6 | 7) => "a value of a module",
            (Self::Redis, 22 | 23) => "a hash of a release candidate of Redis 7.4",
            (Self::Redis, 28) => "an array",
            (Self::Redis, 33) => "a compressed bitmap",
            (Self::Redis, 34 | 35) => "a set whose members expire",
            (Self::Redis, 36) => "a rate limiter",
            (Self::Valkey, 23) => "a path hash",
            (Self::Valkey, 24..=36) => "a value of a later version of Valkey",
            _ => return None,
        })
    }
}

/// Returns the lowest version that has a format which we write, so that old servers read it.
pub(crate) const fn version_of(format: u8) -> u16 {
    match format {
        // Redis 2.6, the first with DUMP.
        0..=4 => 6,
        // Redis 4: scores as bits.
        5 => 8,
        // Redis 7.0 and 7.2: streams.
        6..=19 => 10,
        20..=21 => 11,
        // Valkey 9 and Redis 7.4: fields that expire.
        22 => 80,
        23.. => 12,
    }
}
