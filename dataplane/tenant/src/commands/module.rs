//! MODULE LIST: the plugins of the cluster, in the format of Redis modules.

use tenure_engine::command::specs;

use super::container::help;
use crate::session::{Next, SessionCommand};

pub(super) const MODULE: SessionCommand = SessionCommand::container(
    specs::MODULE.doc("Commands about modules.", "O(1)"),
    &[LIST, help(specs::MODULE_HELP)],
);

const LIST: SessionCommand =
    SessionCommand::new(specs::MODULE_LIST.doc("Lists the attached plugins.", "O(1)"), |call| {
        let plugins = call.replica.plugins().list();
        call.reply.array(plugins.len());
        for (name, version) in plugins {
            call.reply.map(4);
            call.reply.bulk(b"name");
            call.reply.bulk(name.as_bytes());
            call.reply.bulk(b"ver");
            call.reply.integer(version_number(&version));
            call.reply.bulk(b"path");
            call.reply.bulk(b"");
            call.reply.bulk(b"args");
            call.reply.array(0);
        }
        Ok(Next::Continue)
    });

/// Converts a plugin's version to a number, as Redis modules have it: 1.2.3 becomes 1002003.
fn version_number(version: &str) -> i64 {
    let parts = version.split('.').map(|part| part.parse::<i64>().unwrap_or(0));
    parts.fold(0, |number, part| number.saturating_mul(1000).saturating_add(part))
}

#[cfg(test)]
mod tests {
    use super::version_number;
    use crate::commands::harness::Server;

    #[test]
    fn later_versions_have_larger_numbers() {
        assert_eq!(version_number("1.2.3"), 1_002_003);
        assert!(version_number("1.10.0") > version_number("1.9.999"));
    }

    #[test]
    fn no_modules_are_loaded() {
        Server::new().check(&[("MODULE LIST", "[]")]);
    }
}
