//! Limit on open files. Each connection needs one.

use rustix::process::{Resource, getrlimit, setrlimit};
use tracing::warn;

/// Limit below which a server is likely to run out of files.
const RECOMMENDED_MIN: usize = 16_384;

/// Raises the limit as far as this user may, and returns it.
pub(crate) fn raise_limit() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let before = limit.current;
    limit.current = limit.maximum;
    // `None` means that there is no limit.
    let raised = match setrlimit(Resource::Nofile, limit) {
        Ok(()) => limit.maximum,
        Err(_) => before,
    };
    let raised = raised.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    if raised < RECOMMENDED_MIN {
        warn!(
            limit = raised,
            "the limit on open files is low, so few clients can connect: raise it (ulimit -Hn, or LimitNOFILE= of systemd)"
        );
    }
    raised
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_as_high_as_this_user_may_set_it() {
        let raised = raise_limit();
        let now = getrlimit(Resource::Nofile);
        assert_eq!(now.current, now.maximum);
        assert!(now.current.is_none_or(|limit| limit == raised as u64));
    }
}
