//! MEMORY: the memory of this replica. Shows nothing of the process and its allocator, which tenants share.
//! Leaves MEMORY USAGE to the engine.

use tenure_engine::command::{Arity, Flags, Spec, specs};
use tenure_engine::{CommandError, SampleRate};

use super::argument::{integer, is};
use super::container::help;
use super::info::human;
use crate::layout::limit;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

/// Part of a limit, in percent, from which MEMORY DOCTOR reports it.
const NEARLY_FULL_PERCENT: usize = 90;

pub(super) const MEMORY: SessionCommand = SessionCommand::container(
    specs::MEMORY.doc("Commands about memory.", "Depends on the subcommand."),
    &[DOCTOR, MALLOC_STATS, PURGE, STATS, help(specs::MEMORY_HELP)],
);

const STATS: SessionCommand = SessionCommand::new(
    specs::MEMORY_STATS.doc("Returns the memory of the keys, connections and scripts.", "O(1)"),
    stats,
);

const DOCTOR: SessionCommand = SessionCommand::new(
    specs::MEMORY_DOCTOR.doc("Reports memory limits that are nearly reached.", "O(1)"),
    doctor,
);

const MALLOC_STATS: SessionCommand = SessionCommand::new(
    specs::MEMORY_MALLOC_STATS.doc("Returns no statistics, because tenants share the allocator.", "O(1)"),
    |call| {
        // The reply of Redis with an allocator other than jemalloc.
        call.reply
            .verbatim("txt", b"Stats not supported for the current allocator");
        Ok(Next::Continue)
    },
);

const PURGE: SessionCommand = SessionCommand::new(
    specs::MEMORY_PURGE.doc(
        "Accepted without effect: free pages don't count as used memory.",
        "O(1)",
    ),
    |call| {
        call.reply.ok();
        Ok(Next::Continue)
    },
);

/// Request of `tenure cluster advise`: `MEMORY SAMPLE one-in [STORED]`. COMMAND doesn't list it. The reply is a
/// [`tenure_engine::SampleBatch`].
pub(super) const SAMPLE: SessionCommand = SessionCommand::new(
    Spec {
        name: "memory|sample",
        arity: Arity::AtLeast(3),
        ..specs::MEMORY_STATS
            .with(Flags::ADMIN.and(Flags::NO_MULTI).and(Flags::NOSCRIPT))
            .doc(
                "Returns the accesses to a sample of the keys since the last call.",
                "O(1)",
            )
    },
    |call| {
        let rate = u64::try_from(integer(&call.args[2])?).ok().and_then(SampleRate::one_in);
        let rate = rate.ok_or(CommandError::invalid("the rate must be a power of two"))?;
        let scans = match (call.args.len(), call.args.get(3)) {
            (3, _) => false,
            (4, Some(word)) if is(word, "stored") => true,
            _ => return Err(CommandError::Syntax.into()),
        };
        let batch = call.replica.take_sample(call.turn, call.client, rate, scans)?;
        call.reply.bulk(&batch.encode());
        Ok(Next::Continue)
    },
);

/// Writes the fields of Redis 7.2, without those of each database. `total.allocated` is the `used_memory` of INFO, which `maxmemory`
/// limits. Connections and scripts have a limit of their own, so they aren't overhead.
fn stats(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.turn.look_at_all();
    let image = call.turn.image();
    let (used, keys) = (image.memory_bytes(), image.keyspace().len());
    let peak = call.replica.tallies.memory_peak(used);
    let counts = [
        ("peak.allocated", peak),
        ("total.allocated", used),
        ("startup.allocated", 0),
        ("replication.backlog", 0),
        ("clients.slaves", 0),
        ("clients.normal", call.replica.frontend.clients.memory_bytes()),
        ("cluster.links", 0),
        ("aof.buffer", 0),
        ("lua.caches", call.replica.scripts.memory_bytes()),
        ("functions.caches", 0),
        ("overhead.total", 0),
        ("keys.count", keys),
        ("keys.bytes-per-key", used.checked_div(keys).unwrap_or(0)),
        ("dataset.bytes", used),
        ("allocator.allocated", used),
        ("allocator.active", used),
        ("allocator.resident", used),
        ("allocator-fragmentation.bytes", 0),
        ("allocator-rss.bytes", 0),
        ("rss-overhead.bytes", 0),
        ("fragmentation.bytes", 0),
    ];
    let ratios = [
        ("dataset.percentage", 100.0),
        ("peak.percentage", 100.0 * used.max(1) as f64 / peak.max(1) as f64),
        ("allocator-fragmentation.ratio", 1.0),
        ("allocator-rss.ratio", 1.0),
        ("rss-overhead.ratio", 1.0),
        ("fragmentation", 1.0),
    ];
    call.reply.map(counts.len() + ratios.len());
    for (name, count) in counts {
        call.reply.bulk(name.as_bytes());
        call.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    for (name, ratio) in ratios {
        call.reply.bulk(name.as_bytes());
        call.reply.double(ratio);
    }
    Ok(Next::Continue)
}

fn doctor(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let spec = call.replica.cluster().spec;
    let limits = [
        (
            "Keys",
            call.turn.image().memory_bytes(),
            limit(spec.memory_bytes),
            "At the limit, keys are evicted or writes are refused. Find large keys with redis-cli --memkeys, or give the cluster more \
             memory.",
        ),
        (
            "Connections",
            call.replica.frontend.clients.memory_bytes(),
            limit(spec.clients_memory_bytes()),
            "At the limit, the largest connection is closed. Find it by tot-mem in CLIENT LIST.",
        ),
    ];
    let describe = |(what, used, max, advice): (&str, usize, usize, &str)| {
        let is_nearly_full = used >= max / 100 * NEARLY_FULL_PERCENT;
        let verdict = if is_nearly_full {
            advice
        } else {
            "That leaves enough space."
        };
        format!("{what} use {} of {}. {verdict}\n", human(used), human(max))
    };
    call.reply.verbatim("txt", limits.map(describe).concat().as_bytes());
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::{Server, layout};

    #[test]
    fn stats_agree_with_info_and_depend_on_all_keys() {
        let mut server = Server::new();
        server.check(&[("MSET {a}1 1 {a}2 2", "OK")]);
        let info = server.run("INFO memory");
        let used = info.lines().find_map(|line| line.strip_prefix("used_memory:")).unwrap();
        let stats = server.run("MEMORY STATS");
        assert!(
            stats.contains(&format!("\"total.allocated\" (integer) {used} ")),
            "{stats}"
        );
        assert!(stats.contains("\"keys.count\" (integer) 2 "), "{stats}");
        assert!(server.looked_at_all);
    }

    #[test]
    fn the_subcommands_of_the_engine_are_there_too() {
        let mut server = Server::new();
        server.check(&[("MEMORY USAGE nope", "(nil)"), ("MEMORY PURGE", "OK")]);
        let help = server.run("MEMORY HELP");
        assert!(help.contains("USAGE") && help.contains("STATS"), "{help}");
    }

    #[test]
    fn the_doctor_gives_advice_only_near_a_limit() {
        let mut cluster = layout();
        cluster.spec.memory_bytes = 100_000;
        let mut server = Server::of(cluster);
        assert!(!server.run("MEMORY DOCTOR").contains("--memkeys"));
        server.check(&[("SETRANGE a 95000 x", "*")]);
        assert!(server.run("MEMORY DOCTOR").contains("--memkeys"));
    }
}
