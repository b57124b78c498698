//! Reply of a plugin's call, kept until the call has succeeded. So a client or a script never sees a part of one.
//! Leaves to the runtime: that the pieces form one reply, and its size.

use tenure_engine::Reply;
use tenure_plugin_abi::Piece;

#[derive(Debug, Default)]
pub(super) struct RecordedReply {
    /// Pieces without their texts, each with the end of its text.
    pieces: Vec<(Piece<'static>, usize)>,
    texts: Vec<u8>,
}

/// Length of the format of a verbatim string, which is recorded before its text.
const FORMAT_BYTES: usize = 3;

impl RecordedReply {
    pub(super) fn push(&mut self, piece: Piece<'_>) {
        let (bare, text) = match piece {
            Piece::Simple(text) => (Piece::Simple(""), text.as_bytes()),
            Piece::Error(text) => (Piece::Error(""), text.as_bytes()),
            Piece::Bulk(bytes) => (Piece::Bulk(&[]), bytes),
            Piece::Verbatim { format, text } => {
                self.texts.extend_from_slice(format.as_bytes());
                (Piece::Verbatim { format: "", text: "" }, text.as_bytes())
            }
            Piece::Integer(number) => (Piece::Integer(number), &[][..]),
            Piece::Null => (Piece::Null, &[][..]),
            Piece::Array(replies) => (Piece::Array(replies), &[][..]),
            Piece::Map(pairs) => (Piece::Map(pairs), &[][..]),
            Piece::Set(replies) => (Piece::Set(replies), &[][..]),
            Piece::Double(number) => (Piece::Double(number), &[][..]),
            Piece::Boolean(yes) => (Piece::Boolean(yes), &[][..]),
        };
        self.texts.extend_from_slice(text);
        self.pieces.push((bare, self.texts.len()));
    }

    pub(super) fn write(&self, to: &mut dyn Reply) {
        let mut start = 0;
        for (piece, end) in &self.pieces {
            let text = &self.texts[std::mem::replace(&mut start, *end)..*end];
            match *piece {
                Piece::Simple(_) => to.simple(text),
                Piece::Error(_) => to.error(text),
                Piece::Bulk(_) => to.bulk(text),
                Piece::Verbatim { .. } => {
                    let (format, text) = text.split_at(FORMAT_BYTES.min(text.len()));
                    to.verbatim(&String::from_utf8_lossy(format), text);
                }
                Piece::Integer(number) => to.integer(number),
                Piece::Null => to.null(),
                Piece::Array(replies) => to.array(replies),
                Piece::Map(pairs) => to.map(pairs),
                Piece::Set(replies) => to.set(replies),
                Piece::Double(number) => to.double(number),
                Piece::Boolean(yes) => to.boolean(yes),
            }
        }
    }

    /// Forgets the reply, and frees its memory if that is more than this many bytes.
    pub(super) fn clear(&mut self, reused_bytes_max: usize) {
        if size_of_val(self.pieces.as_slice()) + self.texts.len() > reused_bytes_max {
            *self = Self::default();
        }
        self.pieces.clear();
        self.texts.clear();
    }
}

#[cfg(test)]
mod tests {
    use tenure_engine::Protocol;

    use super::*;
    use crate::output::{Chunks, Writer};

    #[test]
    fn every_piece_is_written_as_it_was_recorded() {
        let (mut reply, mut output) = (RecordedReply::default(), Chunks::default());
        reply.push(Piece::Bulk(b"earlier"));
        reply.clear(1 << 10);
        let (format, text) = ("txt", "text");
        for piece in [
            Piece::Array(3),
            Piece::Map(2),
            Piece::Simple("OK"),
            Piece::Error("ERR no"),
            Piece::Bulk(b"bulk"),
            Piece::Verbatim { format, text },
            Piece::Set(3),
            Piece::Integer(-1),
            Piece::Null,
            Piece::Double(1.5),
            Piece::Boolean(true),
        ] {
            reply.push(piece);
        }
        reply.write(&mut Writer::new(&mut output, Protocol::Resp3, 1 << 10));
        let expected = "*3 %2 +OK -ERR no $4 bulk =8 txt:text ~3 :-1 _ ,1.5 #t ";
        assert_eq!(String::from_utf8_lossy(output.first()).replace("\r\n", " "), expected);
    }
}
