//! Stores a result that a replica might compute differently: distances depend on the machine, and SORT hides keys by the primary's clock.
//! The effect contains the result, so it is limited like a request.

use crate::command::Call;
use crate::event::Event;
use crate::types::Change;
use crate::{CommandError, Effect, OwnedArgs};

/// Maximum bytes of an element's length and score in an effect.
const ENCODING_BYTES: usize = 16;

/// Copies the elements of a result. Fails if they are too large for a request or for the log.
pub(crate) fn copy<'a>(
    call: &Call<'_>,
    elements: impl Iterator<Item = Result<&'a [u8], CommandError>>,
) -> Result<OwnedArgs, CommandError> {
    let (mut copy, mut bytes, bytes_max) = (OwnedArgs::default(), 0, call.image.options().request_bytes_max);
    for element in elements {
        let element = element?;
        bytes += element.len() + ENCODING_BYTES;
        if bytes > bytes_max {
            return Err(CommandError::ResultTooLarge { bytes_max });
        }
        copy.push(element);
    }
    if bytes + call.args.bytes() > call.log_space_bytes {
        return Err(CommandError::NoLogSpace);
    }
    Ok(copy)
}

/// Replaces the value of a key by a change that adds `len` elements, and replies with that number. Removes the key if there are none.
pub(crate) fn write<'a>(
    call: &mut Call<'_>,
    key: &'a [u8],
    event: Event,
    change: impl Into<Change<'a>>,
    len: usize,
) -> Result<(), CommandError> {
    let (exists, change) = (call.image.peek(key)?.is_some(), change.into());
    if len > 0 {
        call.image.write_as(event, Effect::Replace { key, change })?;
    } else if exists {
        call.image.write(Effect::Remove { key })?;
    }
    call.reply.integer(len as i64);
    Ok(())
}
