//! ACL WHOAMI and ACL CAT. Users are managed in the control plane, so the subcommands that show or change them are refused.

use tenure_engine::CommandError;
use tenure_engine::command::{Category, specs};

use super::argument::to_text;
use super::container::help;
use crate::command_name::CommandName;
use crate::session::{DEFAULT_USER, Next, Registered, SessionCall, SessionCommand, SessionError};

pub(super) const ACL: SessionCommand = SessionCommand::container(
    specs::ACL.doc("Commands about access control.", "O(1)"),
    &[CAT, WHOAMI, help(specs::ACL_HELP)],
);

const CAT: SessionCommand = SessionCommand::new(
    specs::ACL_CAT.doc(
        "Lists the categories of commands, or the commands of a category.",
        "O(N) for N commands",
    ),
    cat,
);

/// Categories in the order of ACL CAT.
pub(super) const CATEGORIES: [Category; 21] = [
    Category::Keyspace,
    Category::Read,
    Category::Write,
    Category::Set,
    Category::SortedSet,
    Category::List,
    Category::Hash,
    Category::String,
    Category::Bitmap,
    Category::HyperLogLog,
    Category::Geo,
    Category::Stream,
    Category::PubSub,
    Category::Admin,
    Category::Fast,
    Category::Slow,
    Category::Blocking,
    Category::Dangerous,
    Category::Connection,
    Category::Transaction,
    Category::Scripting,
];

fn cat(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let names: Vec<CommandName> = match (call.args.len(), call.args.get(2)) {
        (..=3, None) => {
            let names = CATEGORIES.iter().map(|category| category.name());
            names.map(CommandName::Native).collect()
        }
        (..=3, Some(name)) => {
            let category = find_category(name).ok_or_else(|| SessionError::UnknownCategory { name: to_text(name) })?;
            commands_of(&call.all(true), category)
        }
        _ => {
            let command = "acl|cat".to_owned();
            return Err(CommandError::WrongArity { command }.into());
        }
    };
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name.as_str().as_bytes()));
    Ok(Next::Continue)
}

/// Finds a category by name, ignoring case.
pub(super) fn find_category(name: &[u8]) -> Option<Category> {
    CATEGORIES
        .into_iter()
        .find(|category| category.name().as_bytes().eq_ignore_ascii_case(name))
}

fn commands_of(all: &[Registered], category: Category) -> Vec<CommandName> {
    let is_in = |command: &&Registered| command.spec().all_categories().any(|own| own == category);
    all.iter().filter(is_in).map(Registered::name).collect()
}

const WHOAMI: SessionCommand = SessionCommand::new(
    specs::ACL_WHOAMI.doc("Returns the user of the connection.", "O(1)"),
    |call| {
        let user = call.session.user.as_deref().unwrap_or(DEFAULT_USER);
        call.reply.bulk(user.as_bytes());
        Ok(Next::Continue)
    },
);

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn the_commands_of_a_category_follow_from_their_specs() {
        let mut server = Server::new();
        server.check(&[
            ("ACL WHOAMI", "\"default\""),
            ("ACL CAT foo", "(error) ERR Unknown category 'foo'"),
            (
                "ACL CAT a b",
                "(error) ERR wrong number of arguments for 'acl|cat' command",
            ),
        ]);
        assert!(server.run("ACL CAT").starts_with(r#"["keyspace" "read" "write" "#));
        let connection = server.run("ACL CAT connection");
        assert!(connection.contains("\"client|id\""), "{connection}");
        assert!(server.run("ACL CAT STRING").contains("\"get\""));
    }
}
