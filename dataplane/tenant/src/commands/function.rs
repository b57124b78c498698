//! FUNCTION: libraries of functions, which are part of the data of this shard.
//! A library is compiled before it is stored, so a broken one changes nothing.

use std::time::Instant;

use tenure_engine::command::{Flags, specs};
use tenure_engine::{CommandError, Effect, Image, Libraries, MetadataChange, Reply, glob};

use super::argument::to_text;
use super::container::help;
use super::eval::interpreter;
use super::script::check_flush_mode;
use crate::scripts::Functions;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const FUNCTION: SessionCommand = SessionCommand::container(
    specs::FUNCTION.doc("Commands about functions.", "O(1)"),
    &[
        DELETE,
        DUMP,
        FLUSH,
        KILL,
        LIST,
        LOAD,
        RESTORE,
        STATS,
        help(specs::FUNCTION_HELP),
    ],
);

const LOAD: SessionCommand = SessionCommand::new(
    specs::FUNCTION_LOAD.with(Flags::NEEDS_OWNER).doc(
        "Stores a library, whose code registers functions. Returns its name.",
        "O(N) for N bytes of code, plus the time of the code",
    ),
    load,
);

fn load(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let args = call.args;
    let code = &args[args.len() - 1];
    let mut replaces = false;
    for option in args.up_to(args.len() - 1).from(2).iter() {
        if !option.eq_ignore_ascii_case(b"replace") {
            let option = to_text(option);
            return Err(SessionError::UnknownOption { option });
        }
        replaces = true;
    }
    let name = Libraries::parse_header(code).map_err(CommandError::from)?.name;
    let mut functions = current(call)?;
    functions.remove(name);
    functions.add(&*interpreter(call)?, name, code, Instant::now())?;
    if !replaces && call.turn.image().metadata().libraries.get(name).is_some() {
        let name = to_text(name);
        return Err(SessionError::LibraryExists { name });
    }
    call.turn.change_metadata(args.bytes(), |image| {
        image.metadata().libraries.admit([(name, code)].into_iter())?;
        image.write_metadata(MetadataChange::SetLibrary { name, code })?;
        Ok(())
    })?;
    keep(call, functions);
    call.reply.bulk(name);
    Ok(Next::Continue)
}

/// Returns the functions of all libraries. The reply depends on them.
pub(super) fn current(call: &mut SessionCall<'_, '_>) -> Result<Functions, SessionError> {
    let interpreter = interpreter(call)?;
    call.turn.look_at_metadata();
    let libraries = &call.turn.image().metadata().libraries;
    Ok(call.replica.scripts.functions(&interpreter, libraries)?)
}

/// Keeps functions that were compiled for a change of the libraries.
fn keep(call: &mut SessionCall<'_, '_>, functions: Functions) {
    let revision = call.turn.image().metadata().libraries.revision();
    call.replica.scripts.keep_functions(functions, revision);
}

const DELETE: SessionCommand = SessionCommand::new(
    specs::FUNCTION_DELETE
        .with(Flags::NEEDS_OWNER)
        .doc("Removes a library with its functions.", "O(N) for N functions"),
    |call| {
        let name = &call.args[2];
        let mut is_missing = false;
        call.turn.change_metadata(call.args.bytes(), |image| {
            is_missing = image.metadata().libraries.get(name).is_none();
            if !is_missing {
                image.write_metadata(MetadataChange::RemoveLibrary { name })?;
            }
            Ok(())
        })?;
        if is_missing {
            return Err(SessionError::LibraryNotFound);
        }
        call.replica.scripts.forget_library(name);
        call.reply.ok();
        Ok(Next::Continue)
    },
);

const FLUSH: SessionCommand = SessionCommand::new(
    specs::FUNCTION_FLUSH
        .with(Flags::NEEDS_OWNER)
        .doc("Removes all libraries.", "O(N) for N functions"),
    |call| {
        check_flush_mode(call, "FUNCTION")?;
        call.turn
            .change_metadata(0, |image| replace_all(image, &Libraries::default()))?;
        keep(call, Functions::default());
        call.reply.ok();
        Ok(Next::Continue)
    },
);

/// Removes all libraries, and adds these.
fn replace_all(image: &mut Image, new: &Libraries) -> Result<(), CommandError> {
    let libraries = &image.metadata().libraries;
    let names: Vec<_> = libraries.iter().map(|(name, _)| name.to_vec()).collect();
    let removals = names.iter().map(|name| MetadataChange::RemoveLibrary { name });
    image.write_all(removals.map(Effect::Metadata).chain(additions(new)))
}

fn additions(libraries: &Libraries) -> impl Iterator<Item = Effect<'_>> {
    let add = |(name, code)| Effect::Metadata(MetadataChange::SetLibrary { name, code });
    libraries.iter().map(add)
}

const DUMP: SessionCommand = SessionCommand::new(
    specs::FUNCTION_DUMP.doc(
        "Returns all libraries in the format of FUNCTION RESTORE.",
        "O(N) for N bytes of code",
    ),
    |call| {
        call.turn.look_at_metadata();
        let payload = call.turn.image().metadata().libraries.dump();
        call.reply.bulk(&payload);
        Ok(Next::Continue)
    },
);

const RESTORE: SessionCommand = SessionCommand::new(
    specs::FUNCTION_RESTORE.with(Flags::NEEDS_OWNER).doc(
        "Stores the libraries of FUNCTION DUMP. Fails if one exists (APPEND), replaces those (REPLACE), or removes all \
         others (FLUSH).",
        "O(N) for N bytes of code, plus the time of the code",
    ),
    restore,
);

fn restore(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if call.args.len() > 4 {
        let (command, subcommand) = ("FUNCTION", "restore".to_owned());
        return Err(SessionError::SubcommandArguments { command, subcommand });
    }
    let policy = call.args.get(3).unwrap_or(b"append").to_ascii_lowercase();
    if !matches!(policy.as_slice(), b"append" | b"replace" | b"flush") {
        return Err(SessionError::RestorePolicy);
    }
    let restored = Libraries::of_dump(&call.args[2])?;
    let (replaces, flushes) = (policy == b"replace", policy == b"flush");
    let (interpreter, mut functions) = (interpreter(call)?, Functions::default());
    if !flushes {
        functions = current(call)?;
    }
    for (name, _) in restored.iter() {
        if !replaces && !flushes && call.turn.image().metadata().libraries.get(name).is_some() {
            let name = to_text(name);
            return Err(SessionError::RestoredExists { name });
        }
        functions.remove(name);
    }
    let begun = Instant::now();
    for (name, code) in restored.iter() {
        functions.add(&interpreter, name, code, begun)?;
    }
    call.turn.change_metadata(call.args.bytes(), |image| {
        if flushes {
            return replace_all(image, &restored);
        }
        image.metadata().libraries.admit(restored.iter())?;
        image.write_all(additions(&restored))
    })?;
    keep(call, functions);
    call.reply.ok();
    Ok(Next::Continue)
}

const LIST: SessionCommand = SessionCommand::new(
    specs::FUNCTION_LIST.doc("Returns the libraries and their functions.", "O(N) for N functions"),
    list,
);

fn list(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let (mut with_code, mut pattern) = (false, None);
    let mut options = call.args.from(2).iter();
    while let Some(option) = options.next() {
        if option.eq_ignore_ascii_case(b"withcode") && !with_code {
            with_code = true;
        } else if option.eq_ignore_ascii_case(b"libraryname") && pattern.is_none() {
            pattern = Some(options.next().ok_or(SessionError::LibraryNameMissing)?);
        } else {
            let option = to_text(option);
            return Err(SessionError::UnknownArgument { option });
        }
    }
    let functions = current(call)?;
    let libraries = &call.turn.image().metadata().libraries;
    let pattern = glob::Pattern::new(pattern.unwrap_or(b"*"))?;
    let wanted: Vec<_> = libraries.iter().filter(|(name, _)| pattern.matches(name)).collect();
    pattern.check()?;
    let reply = &mut *call.reply;
    reply.array(wanted.len());
    for (name, code) in wanted {
        reply.map(3 + usize::from(with_code));
        reply.bulk(b"library_name");
        reply.bulk(name);
        reply.bulk(b"engine");
        reply.bulk(b"LUA");
        reply.bulk(b"functions");
        put_functions(reply, &functions, name);
        if with_code {
            reply.bulk(b"library_code");
            reply.bulk(code);
        }
    }
    Ok(Next::Continue)
}

fn put_functions(reply: &mut dyn Reply, functions: &Functions, library: &[u8]) {
    let functions = functions.of(library);
    reply.array(functions.len());
    for function in functions {
        if reply.check_length().is_err() {
            return;
        }
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(function.name.as_bytes());
        reply.bulk(b"description");
        reply.bulk_or_null(function.text().as_deref());
        reply.bulk(b"flags");
        let flags: Vec<_> = function.flags.names().collect();
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.simple(flag.as_bytes()));
    }
}

const STATS: SessionCommand = SessionCommand::new(
    specs::FUNCTION_STATS.doc(
        "Returns the function that is running, and the number of libraries.",
        "O(1)",
    ),
    |call| {
        let running = call.turn.paused_script();
        let libraries = call.turn.image().metadata().libraries.len();
        let functions = call.replica.scripts.function_count();
        let reply = &mut *call.reply;
        reply.map(2);
        reply.bulk(b"running_script");
        match &running {
            None => reply.null(),
            Some((info, ran_for)) => {
                reply.map(3);
                reply.bulk(b"name");
                reply.bulk(info.name.as_bytes());
                reply.bulk(b"command");
                reply.array(info.args.as_args().len());
                info.args.as_args().iter().for_each(|arg| reply.bulk(arg));
                reply.bulk(b"duration_ms");
                reply.integer(i64::try_from(ran_for.as_millis()).unwrap_or(i64::MAX));
            }
        }
        reply.bulk(b"engines");
        reply.map(1);
        reply.bulk(b"LUA");
        reply.map(2);
        reply.bulk(b"libraries_count");
        reply.integer(i64::try_from(libraries).unwrap_or(i64::MAX));
        reply.bulk(b"functions_count");
        reply.integer(i64::try_from(functions).unwrap_or(i64::MAX));
        Ok(Next::Continue)
    },
);

const KILL: SessionCommand = SessionCommand::new(
    specs::FUNCTION_KILL.doc(
        "Stops the function that is running, and takes back its changes.",
        "O(N) for N changes",
    ),
    |call| {
        call.turn.kill_script(true)?;
        call.reply.ok();
        Ok(Next::Continue)
    },
);
