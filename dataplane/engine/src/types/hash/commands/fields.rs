//! Lists of fields in arguments: `FIELDS`, their number, then the fields.

use crate::number::integer;
use crate::{Args, CommandError};

/// Splits arguments into options and a list of fields, which is not checked yet. Fails if there is no list.
pub(super) fn split_options(args: Args<'_>) -> Result<(Args<'_>, Args<'_>), CommandError> {
    let at = args.iter().position(is_keyword).filter(|at| at + 1 < args.len());
    let at = at.ok_or(CommandError::FieldCountMismatch)?;
    Ok((args.up_to(at), args.from(at)))
}

/// Returns the arguments in a list of fields, `width` for each field. The number of fields must match them.
pub(super) fn counted_fields(list: Args<'_>, width: usize) -> Result<Args<'_>, CommandError> {
    let (count, fields) = (integer(&list[1])?, list.from(2));
    let expected = usize::try_from(count).ok().and_then(|count| count.checked_mul(width));
    if fields.is_empty() || expected != Some(fields.len()) {
        return Err(CommandError::FieldCountMismatch);
    }
    if !is_keyword(&list[0]) {
        return Err(CommandError::Syntax);
    }
    Ok(fields)
}

/// Returns the names and values in an even number of arguments.
pub(super) fn pairs_of(args: Args<'_>) -> Vec<(&[u8], &[u8])> {
    args.iter().step_by(2).zip(args.from(1).iter().step_by(2)).collect()
}

fn is_keyword(arg: &[u8]) -> bool {
    arg.eq_ignore_ascii_case(b"fields")
}
