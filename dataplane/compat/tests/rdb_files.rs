//! RDB files: the engine loads files of redis-server, redis-server loads files of the engine, and both get the same
//! data.
//! `TENURE_RDB_SERVER` and `TENURE_RDB_CHECK` name other programs instead of `redis-server` and `redis-check-rdb`:
//! those of any Redis since 7.0, or of any Valkey.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::env;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use tempfile::TempDir;
use tenure_engine::{
    DatabaseNumber, Effect, HashChange, Image, ImageOptions, Libraries, ListChange, ListEnd, MetadataChange, Random,
    Score, SetChange, SortedSetChange, rdb,
};
use tenure_types::WallTime;

/// Expiry of keys that must not expire during the test: the year 2100.
const LATER_MILLIS: u64 = 4_102_444_800_000;

enum Value {
    String(Vec<u8>),
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    SortedSet(Vec<(f64, Vec<u8>)>),
    List(Vec<Vec<u8>>),
    Set(Vec<Vec<u8>>),
}

struct Key {
    name: Vec<u8>,
    value: Value,
    expires_at: Option<u64>,
}

impl Key {
    /// Database of the key. All are in the first three.
    fn database(&self) -> DatabaseNumber {
        let last = self.name.last().copied().unwrap_or_default();
        DatabaseNumber::new(u64::from(last % 3)).unwrap()
    }
}

/// Keys of all types, in sizes that cover each encoding.
fn all_kinds() -> Vec<Key> {
    let mut random = Random::new(1);
    let noise: Vec<u8> = (0..200_000).map(|_| random.next().to_le_bytes()[0]).collect();
    let strings = [
        "",
        "0",
        "-1",
        "127",
        "-129",
        "40000",
        "-70000",
        "2147483648",
        "-9223372036854775808",
        "007",
        "3.14",
        "text",
    ];
    let mut values: Vec<_> = strings.map(|text| Value::String(text.into())).into();
    values.push(Value::String(noise.clone()));
    values.push(Value::String(b"compressed ".repeat(20_000)));
    values.push(Value::String(b"a".repeat(30)));
    let number = |number: usize| number.to_string().into_bytes();
    for fields in [1, 128, 129, 5_000] {
        values.push(Value::Hash(
            (0..fields).map(|at| (number(at * 7_919), number(at * at))).collect(),
        ));
        values.push(Value::SortedSet(
            (0..fields).map(|at| (score(at), number(at))).collect(),
        ));
        values.push(Value::List((0..fields).map(|at| number(at * at)).collect()));
    }
    for members in [1, 512, 513, 5_000] {
        values.push(Value::Set((0..members).map(|at| number(at * 7_919)).collect()));
    }
    let long = noise[..65].to_vec();
    values.push(Value::Set(vec![
        b"a".to_vec(),
        b"".to_vec(),
        number(1 << 40),
        number(12),
    ]));
    values.push(Value::Set(vec![long.clone(), b"compressed ".repeat(100)]));
    values.push(Value::Hash(vec![
        (b"f".to_vec(), long.clone()),
        (b"".to_vec(), b"".to_vec()),
    ]));
    values.push(Value::List(vec![
        long.clone(),
        b"".to_vec(),
        noise[..20_000].to_vec(),
        b"\xff".to_vec(),
    ]));
    values.push(Value::SortedSet(vec![(-0.5, long), (1e300, b"".to_vec())]));
    let scores = [f64::NEG_INFINITY, -1e-300, 0.0, 0.1, 3.0, 1e17, f64::MAX, f64::INFINITY];
    values.push(Value::SortedSet(
        scores.iter().map(|score| (*score, score.to_string().into())).collect(),
    ));
    let key = |(at, value)| Key {
        name: if at % 2 == 0 {
            format!("key:{at}").into()
        } else {
            number(at)
        },
        value,
        expires_at: (at % 3 == 0).then(|| LATER_MILLIS + at as u64),
    };
    values.into_iter().enumerate().map(key).collect()
}

fn score(at: usize) -> f64 {
    (at % 100) as f64 / 3.0
}

fn new_image() -> Image {
    Image::new(ImageOptions::unlimited(7, 8 << 20))
}

fn image_of(keys: &[Key]) -> Image {
    let mut image = new_image();
    for key in keys {
        image.select(key.database());
        let Key {
            name: key,
            value,
            expires_at,
        } = key;
        match value {
            Value::String(value) => image.write(Effect::set(key, value)),
            Value::Hash(pairs) => {
                let pairs = pairs.iter().map(|(field, value)| (&field[..], &value[..])).collect();
                image.write(Effect::change(key, HashChange::Set { pairs }))
            }
            Value::SortedSet(elements) => {
                let element = |(score, member): &'_ (f64, Vec<u8>)| (Score::new(*score).unwrap(), member.clone());
                let elements: Vec<_> = elements.iter().map(element).collect();
                let elements = elements.iter().map(|(score, member)| (*score, &member[..])).collect();
                image.write(Effect::change(key, SortedSetChange::Add { elements }))
            }
            Value::List(elements) => image.write(Effect::change(
                key,
                ListChange::Push {
                    end: ListEnd::Right,
                    elements: elements.iter().map(Vec::as_slice).collect(),
                },
            )),
            Value::Set(members) => {
                let members = members.iter().map(Vec::as_slice).collect();
                image.write(Effect::change(key, SetChange::Add { members }))
            }
        }
        .unwrap();
        if let Some(at) = expires_at {
            let at = WallTime::from_unix_millis(*at);
            image.write(Effect::ExpireAt { key, at }).unwrap();
        }
        image.take_effects();
        image.forget_lookups();
    }
    image
}

/// A server with its own folder, stopped on drop.
struct Server {
    child: Child,
    client: BufReader<UnixStream>,
    /// Output of the server until it was ready.
    log: String,
}

impl Server {
    /// Starts a server that loads the RDB file in the folder, if there is one.
    fn start(folder: &Path) -> Self {
        let program = env::var("TENURE_RDB_SERVER").unwrap_or("redis-server".into());
        let socket = folder.join("socket");
        let mut child = Command::new(program)
            .args([
                "--port",
                "0",
                "--save",
                "",
                "--enable-debug-command",
                "yes",
                "--unixsocket",
            ])
            .arg(&socket)
            .arg("--dir")
            .arg(folder)
            .stdout(Stdio::piped())
            .spawn()
            .expect("redis-server is installed");
        let (mut lines, mut log) = (BufReader::new(child.stdout.take().unwrap()), String::new());
        while !log.contains("eady to accept connections") {
            assert!(lines.read_line(&mut log).unwrap() > 0, "the server ended: {log}");
        }
        // Keep reading the output: the server would block on a full pipe.
        std::thread::spawn(move || std::io::copy(&mut lines, &mut std::io::sink()));
        let client = BufReader::new(UnixStream::connect(socket).unwrap());
        Self { child, client, log }
    }

    /// Runs a command whose reply is one line.
    fn run(&mut self, words: &[&[u8]]) -> String {
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            request.extend(format!("${}\r\n", word.len()).bytes());
            request.extend_from_slice(word);
            request.extend(b"\r\n");
        }
        self.client.get_mut().write_all(&request).unwrap();
        let mut reply = String::new();
        self.client.read_line(&mut reply).unwrap();
        assert!(!reply.starts_with('-'), "{}: {reply}", words[0].escape_ascii());
        reply.trim_end().to_owned()
    }

    /// Runs a command whose reply is a string.
    fn run_for_bytes(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let length: usize = self.run(words)[1..].parse().unwrap();
        let mut bytes = vec![0; length + 2];
        self.client.read_exact(&mut bytes).unwrap();
        bytes.truncate(length);
        bytes
    }

    fn select(&mut self, key: &Key) {
        self.run(&[b"SELECT", key.database().get().to_string().as_bytes()]);
    }

    fn fill(&mut self, keys: &[Key]) {
        for key in keys {
            self.select(key);
            let Key {
                name,
                value,
                expires_at,
            } = key;
            match value {
                Value::String(value) => drop(self.run(&[b"SET", name, value])),
                Value::Hash(pairs) => {
                    let words = pairs.iter().flat_map(|(field, value)| [&field[..], value]);
                    self.run(&[b"HSET".as_slice(), name].into_iter().chain(words).collect::<Vec<_>>());
                }
                Value::SortedSet(elements) => {
                    for (score, member) in elements {
                        self.run(&[b"ZADD", name, score.to_string().as_bytes(), member]);
                    }
                }
                Value::List(elements) => {
                    let elements = elements.iter().map(Vec::as_slice);
                    self.run(
                        &[b"RPUSH".as_slice(), name]
                            .into_iter()
                            .chain(elements)
                            .collect::<Vec<_>>(),
                    );
                }
                Value::Set(members) => {
                    let words = [b"SADD".as_slice(), name].into_iter();
                    self.run(&words.chain(members.iter().map(Vec::as_slice)).collect::<Vec<_>>());
                }
            }
            if let Some(at) = expires_at {
                self.run(&[b"PEXPIREAT", name, at.to_string().as_bytes()]);
            }
        }
    }

    /// Digest of all data, followed by the expiry time of each key, which DEBUG DIGEST leaves out.
    fn digest(&mut self, keys: &[Key]) -> Vec<String> {
        let mut digest = vec![self.run(&[b"DEBUG", b"DIGEST"])];
        for key in keys {
            self.select(key);
            digest.push(self.run(&[b"PEXPIRETIME", &key.name]));
        }
        digest
    }

    fn load_seconds(&self) -> f64 {
        let (_, behind) = self.log.split_once("DB loaded from disk: ").unwrap();
        behind.split_whitespace().next().unwrap().parse().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn file_of(image: &Image) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let file = File::create(folder.path().join("dump.rdb")).unwrap();
    rdb::write(image, &[("tenure-ver", "0.1.0")], file).unwrap();
    folder
}

#[test]
fn the_engine_loads_files_of_redis() {
    let (keys, folder) = (all_kinds(), tempfile::tempdir().unwrap());
    let mut server = Server::start(folder.path());
    server.fill(&keys);
    server.run(&[b"SAVE"]);
    let mut image = new_image();
    let read = rdb::read(
        File::open(folder.path().join("dump.rdb")).unwrap(),
        &mut image,
        |_, _| true,
    )
    .unwrap();
    assert_eq!((read.keys, read.skipped), (keys.len() as u64, 0));
    assert!(read.facts.iter().any(|(name, _)| name.ends_with("-ver")), "{read:?}");
    assert_eq!(image.digest(), image_of(&keys).digest());
}

#[test]
fn redis_loads_files_of_the_engine() {
    let keys = all_kinds();
    let (ours, theirs) = (file_of(&image_of(&keys)), tempfile::tempdir().unwrap());
    let checker = env::var("TENURE_RDB_CHECK").unwrap_or("redis-check-rdb".into());
    let checked = Command::new(checker)
        .arg(ours.path().join("dump.rdb"))
        .output()
        .unwrap();
    assert!(checked.status.success(), "{checked:?}");

    let mut filled = Server::start(theirs.path());
    filled.fill(&keys);
    let mut loaded = Server::start(ours.path());
    assert_eq!(loaded.digest(&keys), filled.digest(&keys));
}

#[test]
fn a_stream_with_groups_goes_to_redis_and_comes_back() {
    // Names that differ from those of the node, and numbers and strings of many lengths.
    let script = b"for id = 1, 249 do
        redis.call('XADD', 'k', id .. '-' .. 300 - id, id % 3 == 0 and 'g' or 'f', ('v'):rep(id), 'n', (-id) ^ 5) end
        redis.call('XGROUP', 'CREATE', 'k', 'g', 0)
        redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 5, 'STREAMS', 'k', '>')
        redis.call('XCLAIM', 'k', 'g', 'd', 0, '2-298', 'RETRYCOUNT', 70000)
        return redis.call('XDEL', 'k', '1-299', '7-293')";
    let folder = tempfile::tempdir().unwrap();
    let mut original = Server::start(folder.path());
    assert_eq!(original.run(&[b"EVAL", script, b"0"]), ":2");
    original.run(&[b"SAVE"]);
    let load = |folder: &TempDir| {
        let mut image = new_image();
        rdb::read(
            File::open(folder.path().join("dump.rdb")).unwrap(),
            &mut image,
            |_, _| true,
        )
        .unwrap();
        image
    };
    let image = load(&folder);
    let ours = file_of(&image);
    let mut loaded = Server::start(ours.path());
    assert_eq!(loaded.digest(&[]), original.digest(&[]));
    // DEBUG DIGEST leaves out the groups.
    loaded.run(&[b"SAVE"]);
    assert_eq!(load(&ours).digest(), image.digest());
}

#[test]
fn libraries_of_functions_go_to_redis_and_come_back() {
    let mut image = new_image();
    for (name, answer) in [("one", "1"), ("two", "2")] {
        let code = format!("#!lua name={name}\nredis.register_function('{name}', function() return {answer} end)");
        let (name, code) = (name.as_bytes(), code.as_bytes());
        image.write_metadata(MetadataChange::SetLibrary { name, code }).unwrap();
    }
    let folder = file_of(&image);
    let mut server = Server::start(folder.path());
    let answers = |server: &mut Server| [&b"one"[..], b"two"].map(|name| server.run(&[b"FCALL", name, b"0"]));
    assert_eq!(answers(&mut server), [":1", ":2"], "loaded from a file");
    server.run(&[b"FUNCTION", b"FLUSH"]);
    server.run(&[b"FUNCTION", b"RESTORE", &image.metadata().libraries.dump()]);
    assert_eq!(answers(&mut server), [":1", ":2"], "restored from a payload");

    server.run(&[b"SAVE"]);
    let (mut copy, file) = (new_image(), File::open(folder.path().join("dump.rdb")).unwrap());
    rdb::read(file, &mut copy, |_, _| true).unwrap();
    assert_eq!(copy.metadata().libraries, image.metadata().libraries);
    assert_eq!(
        Libraries::of_dump(&server.run_for_bytes(&[b"FUNCTION", b"DUMP"])).unwrap(),
        image.metadata().libraries
    );
}

/// Also prints how fast the engine writes and reads the files, compared to the server. To run it:
/// `cargo test --release -p tenure-compat --test rdb_files -- --ignored --nocapture`.
#[test]
#[ignore = "takes a minute; the same comparison with fewer keys always runs"]
fn a_million_keys_are_the_same_after_a_server_loaded_and_saved_them() {
    let mut random = Random::new(1);
    let text = |length: usize, random: &mut Random| -> Vec<u8> {
        (0..length)
            .map(|_| b'a' + random.next().to_le_bytes()[0] % 26)
            .collect()
    };
    let key = |at: usize| {
        let random = &mut random;
        let value = match at % 10 {
            0..6 => Value::String(text(100, random)),
            6 => Value::Set((0..10).map(|_| text(12, random)).collect()),
            7 => Value::String(at.to_string().into()),
            8 => Value::Hash(
                (0..10)
                    .map(|at| (format!("field:{at}").into(), text(20, random)))
                    .collect(),
            ),
            9 if at % 20 == 9 => Value::List((0..10).map(|_| text(20, random)).collect()),
            _ => Value::SortedSet((0..10).map(|at| (score(at * 31), text(12, random))).collect()),
        };
        Key {
            name: format!("key:{at:012}").into(),
            value,
            expires_at: at.is_multiple_of(5).then_some(LATER_MILLIS),
        }
    };
    let image = image_of(&(0..1_000_000).map(key).collect::<Vec<_>>());

    let begun = Instant::now();
    let folder = file_of(&image);
    println!("engine: wrote its file in {:.2} s", begun.elapsed().as_secs_f64());
    let path = folder.path().join("dump.rdb");
    let read_here = |origin: &str| {
        let (begun, mut copy) = (Instant::now(), new_image());
        rdb::read(File::open(&path).unwrap(), &mut copy, |_, _| true).unwrap();
        let seconds = begun.elapsed().as_secs_f64();
        assert_eq!(copy.digest(), image.digest());
        println!(
            "engine: read the {origin} file, {} bytes, in {seconds:.2} s",
            fs::metadata(&path).unwrap().len()
        );
        seconds
    };
    let ours_here = [read_here("engine's"), read_here("engine's")];
    let mut server = Server::start(folder.path());
    let ours_there = server.load_seconds();
    println!("server: read the engine's file in {ours_there:.2} s");
    let begun = Instant::now();
    server.client.get_mut().set_read_timeout(None).unwrap();
    server.run(&[b"SAVE"]);
    println!("server: wrote its file in {:.2} s", begun.elapsed().as_secs_f64());
    drop(server);
    let theirs_there = Server::start(folder.path()).load_seconds();
    println!("server: read its own file in {theirs_there:.2} s");
    let theirs_here = read_here("server's");
    let best = ours_here[0].min(ours_here[1]);
    println!("speed of engine / server, engine's file: {:.2}", ours_there / best);
    println!(
        "speed of engine / server, server's file: {:.2}",
        theirs_there / theirs_here
    );
    println!(
        "speed of engine / server, each with its own file: {:.2}",
        theirs_there / best
    );
}
