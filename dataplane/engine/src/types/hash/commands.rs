//! Commands of hashes.

mod expire;
mod fields;
mod increment;
mod live;
mod random;
mod read;
pub(super) mod scan;
mod write;

use crate::command::Command;

pub(crate) const COMMANDS: &[Command] = &[
    write::HDEL,
    read::HEXISTS,
    expire::HEXPIRE,
    expire::HEXPIREAT,
    expire::HEXPIRETIME,
    read::HGET,
    read::HGETALL,
    write::HGETDEL,
    expire::HGETEX,
    increment::HINCRBY,
    increment::HINCRBYFLOAT,
    read::HKEYS,
    read::HLEN,
    read::HMGET,
    write::HMSET,
    expire::HPERSIST,
    expire::HPEXPIRE,
    expire::HPEXPIREAT,
    expire::HPEXPIRETIME,
    expire::HPTTL,
    random::HRANDFIELD,
    scan::HSCAN,
    write::HSET,
    expire::HSETEX,
    write::HSETNX,
    read::HSTRLEN,
    expire::HTTL,
    read::HVALS,
];
