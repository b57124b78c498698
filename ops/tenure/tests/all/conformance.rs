//! Conformance with redis-server: the scripts of `dataplane/compat` get the same replies, byte for byte, in both
//! protocols. Intended differences are marked in the scripts. So do random commands. Exporters read the same metrics.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use tenure_compat::{Fuzzer, Mode, Purpose, Reference, Report, Script, Target, compare, seeds};

use tenure_devcluster::{Process, Profile};
use tenure_types::ClusterMode;

use crate::support::redis_server::{redis_8, valkey_9};
use crate::support::shard::Shards;
use crate::support::wait::until_true;

/// Default number of random sequences. They take about 15 seconds.
const SEQUENCES: u64 = 30;
/// Number of sequences after which a long run starts a new shard, because nothing trims its log.
const SEQUENCES_PER_SHARD: usize = 2000;
/// Number of different sequences after which the test stops.
const DIFFERENCES_MAX: usize = 10;

#[tokio::test]
async fn a_shard_answers_as_redis_does() {
    let Some(program) = redis_8() else { return };
    for (ours, theirs) in [
        (ClusterMode::Standalone, Mode::Alone),
        (ClusterMode::Cluster, Mode::Cluster),
    ] {
        let shards = Shards::start_plain(ours).await;
        let target = Target::open(shards.addresses()[0].1);
        let program = program.clone();
        let compared = tokio::task::spawn_blocking(move || {
            let (reference, mut report) = (Reference::start_program(&program, theirs).unwrap(), Report::default());
            for script in Script::all().unwrap().iter().filter(|script| script.mode() == theirs) {
                report.add(compare(script, &target, reference.target()).unwrap());
            }
            report
        });
        let report = compared.await.unwrap();
        assert!(report.is_clean(), "{report}");
    }
}

/// `TENURE_SEED=7 cargo test -p tenure --test all random_commands` repeats a sequence. See [`seeds`] for longer runs.
#[tokio::test]
async fn random_commands_have_the_same_replies_and_leave_the_same_data_as_in_redis() {
    if let Some(program) = redis_8() {
        fuzz(Purpose::Redis, program).await;
    }
}

#[tokio::test]
async fn random_commands_have_the_same_replies_and_leave_the_same_data_as_in_valkey() {
    if let Some(program) = valkey_9() {
        fuzz(Purpose::Valkey, program).await;
    }
}

async fn fuzz(purpose: Purpose, program: PathBuf) {
    let mut seeds = seeds(SEQUENCES).unwrap().peekable();
    while seeds.peek().is_some() {
        // With long leases, so that none expires because this machine is busy.
        let folder = log_folder();
        let shards = Shards::start_adjusted(1, 1, 0, |options| {
            (options.log.profile, options.data.profile) = (Profile::Conservative, Profile::Conservative);
            options.log.folder = folder.path().to_owned();
            options.cluster.spec.mode = Some(ClusterMode::Standalone);
            options.cluster.is_plain = true;
        })
        .await;
        let ours = Target::open(shards.addresses()[0].1);
        let program = program.clone();
        let fuzzed = tokio::task::spawn_blocking(move || {
            let fuzzer = Fuzzer::start(ours, purpose, &program).unwrap();
            let mut sequences = 0;
            let batch = seeds.by_ref().take(SEQUENCES_PER_SHARD).inspect(|_| sequences += 1);
            let errors = batch.filter_map(|seed| fuzzer.run(seed).err()).take(DIFFERENCES_MAX);
            let differences = errors.inspect(|error| println!("{error:#}")).count();
            println!("{differences} of {sequences} sequences differ");
            assert_eq!(differences, 0);
            if sequences >= SEQUENCES {
                let failing = fuzzer.never_succeeded().unwrap();
                assert!(
                    failing.is_empty(),
                    "the generator has no valid arguments for {failing:?}\nhint: add a pool to dataplane/compat/src/generator/values.rs"
                );
            }
            seeds
        });
        seeds = fuzzed.await.unwrap();
    }
}

/// Returns a folder for the logs of three nodes, in memory if there is space. A disk that stalls for seconds would change replies.
fn log_folder() -> TempDir {
    const IN_MEMORY: &str = "/dev/shm";
    let free_bytes = rustix::fs::statvfs(IN_MEMORY).map_or(0, |space| space.f_bavail * space.f_frsize);
    let folder = if free_bytes >= 4 << 30 {
        TempDir::new_in(IN_MEMORY)
    } else {
        TempDir::new()
    };
    folder.unwrap()
}

#[tokio::test]
async fn info_has_every_field_that_both_redis_and_valkey_have() {
    let (Some(redis), Some(valkey)) = (redis_8(), valkey_9()) else {
        return;
    };
    let shards = Shards::start_plain(ClusterMode::Standalone).await;
    let (_, address) = shards.addresses()[0];
    let fields = |server: SocketAddr| {
        let mut client = redis::Client::open(format!("redis://{server}")).unwrap();
        redis::cmd("CONFIG")
            .arg(&["SET", "appendonly", "yes"])
            .exec(&mut client)
            .unwrap();
        let info: String = redis::cmd("INFO").query(&mut client).unwrap();
        BTreeSet::from_iter(info.lines().filter_map(|line| Some(line.split_once(':')?.0.to_owned())))
    };
    let missing = tokio::task::spawn_blocking(move || {
        let [redis, valkey] = [redis, valkey].map(|program| {
            fields(
                Reference::start_program(&program, Mode::Alone)
                    .unwrap()
                    .target()
                    .address,
            )
        });
        &(&redis & &valkey) - &fields(address)
    });
    let missing = missing.await.unwrap();
    assert!(missing.iter().all(|name| name == "module"), "{missing:?}");
}

#[tokio::test]
async fn redis_exporter_shows_every_family_that_it_shows_for_redis() {
    let shards = Shards::start_plain(ClusterMode::Standalone).await;
    let (_, address) = shards.addresses()[0];
    let reference = tokio::task::spawn_blocking(Reference::start).await.unwrap().unwrap();

    let own = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let mut command = Command::new("prometheus-redis-exporter");
    command.args(["-web.listen-address", &own.to_string(), "-redis.addr", ""]);
    let folder = tempfile::tempdir().unwrap();
    let _exporter = Process::start("exporter", command, &folder.path().join("output.log")).unwrap();

    // In a separate thread, because the network between the processes of this test runs on this one.
    let families = async |target: SocketAddr| {
        let families = tokio::task::spawn_blocking(move || exported(own, target));
        families.await.unwrap()
    };
    until_true("the exporter answers", async || families(address).await.is_some()).await;
    let ours = families(address).await.unwrap();
    let theirs = families(reference.target().address).await.unwrap();
    assert!(theirs.contains("commands_total counter"), "{theirs:?}");
    let missing: Vec<_> = theirs.difference(&ours).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// Returns the names and types that the exporter shows for a server, after some commands and errors.
fn exported(exporter: SocketAddr, server: SocketAddr) -> Option<BTreeSet<String>> {
    let mut connection = redis::Client::open(format!("redis://{server}"))
        .ok()?
        .get_connection()
        .ok()?;
    redis::cmd("SET").arg("a").arg("x").exec(&mut connection).ok()?;
    redis::cmd("INCR").arg("a").exec(&mut connection).unwrap_err();
    let scraped = ureq::get(format!("http://{exporter}/scrape?target=redis://{server}")).call();
    let text = scraped.ok()?.body_mut().read_to_string().ok()?;
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE redis_"));
    Some(types.map(str::to_owned).collect())
}
