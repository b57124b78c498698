//! DELIFEQ, DELEX, DIGEST, and the conditions of SET: compare a string, then change it. The holder of a lock releases it this way.

use crate::command::{Call, Command, newer};
use crate::types::string::digest;
use crate::{CommandError, Effect};

pub(super) const DELIFEQ: Command = Command::new(
    newer::DELIFEQ.doc("Deletes a key if its value is equal to a string.", "O(1)"),
    |call| {
        let is_equal = call.image.string(&call.args[1])? == Some(&call.args[2]);
        delete_if(call, is_equal)
    },
);

pub(super) const DELEX: Command = Command::new(
    newer::DELEX.doc(
        "Deletes a key, optionally only if its string or the digest of it is or isn't as expected.",
        "O(1), and O(N) for the digest of N bytes",
    ),
    |call| {
        let args = call.args;
        if !matches!(args.len(), 2 | 4) {
            let command = "delex".to_owned();
            return Err(CommandError::WrongArity { command });
        }
        let entry = call.image.entry(&args[1])?;
        let Some(entry) = entry.filter(|_| args.len() == 4) else {
            let exists = entry.is_some();
            return delete_if(call, exists);
        };
        let string = entry.as_string().ok_or(CommandError::invalid(
            "Key should be of string type if conditions are specified",
        ))?;
        let comparison = Comparison::named(&args[2]).ok_or(CommandError::invalid(
            "Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE",
        ))?;
        let holds = comparison.holds(Some(string), &args[3])?;
        delete_if(call, holds)
    },
);

fn delete_if(call: &mut Call<'_>, holds: bool) -> Result<(), CommandError> {
    if holds {
        call.image.write(Effect::Remove { key: &call.args[1] })?;
    }
    call.reply.integer(holds.into());
    Ok(())
}

pub(super) const DIGEST: Command = Command::new(
    newer::DIGEST.doc("Returns the XXH3 hash of a string, in hexadecimal.", "O(N) for N bytes"),
    |call| {
        let digest = call.image.string(&call.args[1])?.map(hex_digest);
        call.reply.bulk_or_null(digest.as_deref());
        Ok(())
    },
);

fn hex_digest(string: &[u8]) -> Vec<u8> {
    format!("{:016x}", digest(string)).into_bytes()
}

/// Option IFEQ, IFNE, IFDEQ or IFDNE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Comparison {
    of_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    pub(super) fn named(option: &[u8]) -> Option<Self> {
        const NAMES: [(&[u8], bool, bool); 4] = [
            (b"ifeq", false, true),
            (b"ifne", false, false),
            (b"ifdeq", true, true),
            (b"ifdne", true, false),
        ];
        let (_, of_digest, wants_equal) = NAMES.into_iter().find(|(name, ..)| option.eq_ignore_ascii_case(name))?;
        Some(Self { of_digest, wants_equal })
    }

    /// Compares the string of a key with the option's argument. A missing key is equal to nothing.
    pub(super) fn holds(self, string: Option<&[u8]>, argument: &[u8]) -> Result<bool, CommandError> {
        let is_equal = match string.filter(|_| self.of_digest).map(hex_digest) {
            Some(digest) if digest.len() == argument.len() => digest.eq_ignore_ascii_case(argument),
            Some(_) => return Err(CommandError::invalid("must be exactly 16 hexadecimal characters")),
            None => string == Some(argument),
        };
        Ok(is_equal == self.wants_equal)
    }
}
