//! Positions in the history of a stream.

use tenure_log::{Chain, Record};
use tenure_types::{Lsn, StreamId};

use crate::Manifest;

/// Position in a stream, with the chain checksum of all records up to it. Two equal positions have the same history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub(crate) tail: Option<Lsn>,
    pub(crate) chain: Chain,
}

impl LogPosition {
    /// Returns the position before the first record.
    pub(crate) fn start_of(stream: StreamId) -> Self {
        Self {
            tail: None,
            chain: Chain::start_of(stream),
        }
    }

    /// Returns the position of a snapshot.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        Self {
            tail: manifest.lsn,
            chain: manifest.chain,
        }
    }

    /// Returns the position after a record, or `None` if the record does not directly continue this history.
    pub(crate) fn after(self, lsn: Lsn, record: &Record) -> Option<Self> {
        let fits = Lsn::after(self.tail) == Some(lsn) && record.fits(lsn, self.chain);
        fits.then_some(Self {
            tail: Some(lsn),
            chain: record.chain,
        })
    }
}
