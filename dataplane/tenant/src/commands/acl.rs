//! ACL: shows and changes the users of the cluster, and what they were denied.

mod change;
mod log;
mod show;

use sha2::{Digest, Sha256};
use tenure_engine::CommandError;
use tenure_engine::command::{Category, Command, specs};
use tenure_types::Vocabulary;

use super::argument::{integer, to_text};
use super::container::help;
use crate::command_name::CommandName;
use crate::session::{Next, Registered, SessionCall, SessionCommand, SessionError};

/// Maximum number of random bits of ACL GENPASS.
const GENERATED_BITS_MAX: usize = 4096;

/// Hash function and names of commands for the rules of users.
pub const VOCABULARY: Vocabulary = Vocabulary {
    sha256: |password| Sha256::digest(password).into(),
    knows,
};

pub(super) const ACL: SessionCommand = SessionCommand::container(
    specs::ACL.doc("Commands about access control.", "O(1)"),
    &[
        CAT,
        change::DELUSER,
        show::DRYRUN,
        GENPASS,
        show::GETUSER,
        show::LIST,
        log::LOG,
        change::SAVE,
        change::SETUSER,
        show::USERS,
        WHOAMI,
        help(specs::ACL_HELP),
    ],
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
        _ => return Err(too_many_arguments(call)),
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
        call.reply.bulk(call.client.user_name().as_bytes());
        Ok(Next::Continue)
    },
);

const GENPASS: SessionCommand = SessionCommand::new(
    specs::ACL_GENPASS.doc(
        "Returns a random password: hexadecimal digits with 256 bits, or as many as given.",
        "O(1)",
    ),
    |call| {
        if call.args.len() > 3 {
            return Err(too_many_arguments(call));
        }
        let bits = usize::try_from(call.args.get(2).map_or(Ok(256), integer)?).unwrap_or(0);
        if !(1..=GENERATED_BITS_MAX).contains(&bits) {
            let rule =
                "ACL GENPASS argument must be the number of bits for the output password, a positive number up to";
            return Err(CommandError::invalid(format!("{rule} {GENERATED_BITS_MAX}")).into());
        }
        let mut bytes = vec![0; bits.div_ceil(8)];
        let filled = tenure_identity::crypto_provider().secure_random.fill(&mut bytes);
        filled.map_err(|_| CommandError::invalid("the system provides no random numbers"))?;
        call.reply.bulk(&hex(&bytes).as_bytes()[..bits.div_ceil(4)]);
        Ok(Next::Continue)
    },
);

/// Whether there is a category, or a command or subcommand with this name. Those that are refused to all tenants count.
fn knows(name: &str) -> bool {
    let of_engine = |command: &Command| command.spec.name == name;
    let of_session = |command: &SessionCommand| command.spec.name == name;
    name.strip_prefix('@')
        .is_some_and(|category| find_category(category.as_bytes()).is_some())
        || tenure_engine::commands::all().any(|command| of_engine(command) || command.subcommands.iter().any(of_engine))
        || super::ALL
            .iter()
            .any(|command| of_session(command) || command.subcommands.iter().any(of_session))
        || super::unlisted().any(of_session)
}

fn too_many_arguments(call: &SessionCall<'_, '_>) -> SessionError {
    SessionError::SubcommandArguments {
        command: "ACL",
        subcommand: to_text(&call.args[1]),
    }
}

fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}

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
                "(error) ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.",
            ),
        ]);
        assert!(server.run("ACL CAT").starts_with(r#"["keyspace" "read" "write" "#));
        let connection = server.run("ACL CAT connection");
        assert!(connection.contains("\"client|id\""), "{connection}");
        assert!(server.run("ACL CAT STRING").contains("\"get\""));
    }
}
