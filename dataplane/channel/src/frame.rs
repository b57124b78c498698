//! Frames on the socket of a channel.

use serde::Serialize;

use crate::attachments::{self, Outgoing};

/// Purpose of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Message,
    /// Value of a reply.
    Answer,
    /// A reply was dropped without an answer.
    Dropped,
    /// Nobody waits for the answer of a reply any more.
    Cancelled,
}

/// Start of a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Header {
    pub(crate) body_bytes: u32,
    pub(crate) kind: Kind,
    /// Number of files that are passed with the first byte of the frame.
    pub(crate) files: u8,
    /// Number of replies in the body. They are numbered from `first_reply` on.
    pub(crate) replies: u8,
    pub(crate) subject: u64,
    pub(crate) first_reply: u64,
}

/// Frame that is ready to be sent, but for the numbers of its replies.
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) subject: u64,
    /// Room for the header, then the body.
    pub(crate) bytes: Vec<u8>,
    pub(crate) attached: Outgoing,
}

impl Frame {
    /// Encodes a value. Its replies and sockets move into the frame. `None` if the type has no encoding, which is a defect.
    pub(crate) fn of(kind: Kind, subject: u64, value: &impl Serialize) -> Option<Self> {
        let mut bytes = Vec::with_capacity(256);
        bytes.resize(Header::BYTES, 0);
        let (encoded, attached) = attachments::collect(|| postcard::to_extend(value, &mut bytes));
        encoded.ok()?;
        Some(Self {
            kind,
            subject,
            bytes,
            attached,
        })
    }

    /// Returns a frame without a body.
    pub(crate) fn about(kind: Kind, subject: u64) -> Option<Self> {
        Self::of(kind, subject, &())
    }

    /// Writes the header. Fails if the frame has more than a header can describe.
    pub(crate) fn seal(&mut self, first_reply: u64) -> Option<()> {
        let body_bytes = u32::try_from(self.bytes.len() - Header::BYTES).ok()?;
        let files = u8::try_from(self.attached.files.len()).ok()?;
        let replies = u8::try_from(self.attached.replies.len()).ok()?;
        self.bytes[..4].copy_from_slice(&body_bytes.to_le_bytes());
        self.bytes[4..7].copy_from_slice(&[self.kind as u8, files, replies]);
        self.bytes[7..15].copy_from_slice(&self.subject.to_le_bytes());
        self.bytes[15..Header::BYTES].copy_from_slice(&first_reply.to_le_bytes());
        Some(())
    }
}

impl Header {
    pub(crate) const BYTES: usize = 23;

    /// Returns `None` if the kind is unknown.
    pub(crate) fn parse(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        let (body_bytes, rest) = bytes.split_first_chunk()?;
        let (&[kind, files, replies], rest) = rest.split_first_chunk()?;
        let kinds = [Kind::Message, Kind::Answer, Kind::Dropped, Kind::Cancelled];
        Some(Self {
            body_bytes: u32::from_le_bytes(*body_bytes),
            kind: *kinds.get(usize::from(kind))?,
            files,
            replies,
            subject: u64::from_le_bytes(*rest.first_chunk()?),
            first_reply: u64::from_le_bytes(*rest.last_chunk()?),
        })
    }
}
