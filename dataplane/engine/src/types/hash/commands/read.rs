//! Commands that read hashes.

use super::live::Live;
use crate::command::{Command, specs};
use crate::types::Value;

pub(super) const HGET: Command = Command::new(specs::HGET.doc("Returns the value of a field.", "O(1)"), |call| {
    let hash = Live::of(call.image, &call.args[1])?;
    call.reply.bulk_or_null(hash.value(&call.args[2]));
    Ok(())
});

pub(super) const HMGET: Command = Command::new(
    specs::HMGET.doc("Returns the values of several fields.", "O(N) for N fields"),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        let fields = call.args.from(2);
        call.reply.array(fields.len());
        for field in fields.iter() {
            call.reply.bulk_or_null(hash.value(field));
        }
        Ok(())
    },
);

pub(super) const HEXISTS: Command =
    Command::new(specs::HEXISTS.doc("Returns whether a field exists.", "O(1)"), |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        call.reply.integer(hash.get(&call.args[2]).is_some().into());
        Ok(())
    });

pub(super) const HLEN: Command = Command::new(specs::HLEN.doc("Returns the number of fields.", "O(1)"), |call| {
    let hash = Live::of(call.image, &call.args[1])?;
    // As in Redis, a large hash counts expired fields until they are deleted. Finding them all could take long.
    let len = if hash.stored.is_small() {
        hash.count()
    } else {
        hash.stored.len()
    };
    call.reply.integer(len as i64);
    Ok(())
});

pub(super) const HSTRLEN: Command = Command::new(
    specs::HSTRLEN.doc("Returns the length of a field's value in bytes.", "O(1)"),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        let value = hash.value(&call.args[2]);
        call.reply.integer(value.map_or(0, <[u8]>::len) as i64);
        Ok(())
    },
);

pub(super) const HGETALL: Command = Command::new(
    specs::HGETALL.doc("Returns all fields with their values.", "O(N) for N fields in the hash"),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        call.reply.map(hash.count());
        for field in hash.fields() {
            call.reply.bulk(field.name);
            call.reply.bulk(field.value);
        }
        Ok(())
    },
);

pub(super) const HKEYS: Command = Command::new(
    specs::HKEYS.doc("Returns all fields.", "O(N) for N fields in the hash"),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        call.reply.array(hash.count());
        for field in hash.fields() {
            call.reply.bulk(field.name);
        }
        Ok(())
    },
);

pub(super) const HVALS: Command = Command::new(
    specs::HVALS.doc("Returns the values of all fields.", "O(N) for N fields in the hash"),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        call.reply.array(hash.count());
        for field in hash.fields() {
            call.reply.bulk(field.value);
        }
        Ok(())
    },
);
