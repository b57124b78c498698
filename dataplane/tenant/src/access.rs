//! Access control: what the users of a cluster may do, and the record of what was denied.
//! Leaves to `session` when a request is checked, and to `frontend` the connections of a user that has changed.

mod check;
mod denials;
#[cfg(test)]
mod tests;

pub(crate) use self::check::{Denial, Denied, Lack, check, may_subscribe};
pub(crate) use self::denials::{AccessLog, Context};
