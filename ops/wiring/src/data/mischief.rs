//! Lets a test act as an attacker who has taken over the process of a tenant. Only debug builds have this.
//! The process connects to a socket of the test, reads one word on each line, does that, and answers with a line.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{hint, thread};

/// Sends the id of this process, and obeys the test from now on.
pub(super) fn start(socket: &str) -> io::Result<()> {
    let test = UnixStream::connect(socket)?;
    writeln!(&test, "{}", std::process::id())?;
    let obey = move || (BufReader::new(&test).lines()).try_for_each(|word| writeln!(&test, "{:?}", attempt(&word?)));
    thread::Builder::new().spawn(obey).map(drop)
}

fn attempt(word: &str) -> io::Result<()> {
    let start = |body: fn()| thread::Builder::new().stack_size(64 << 10).spawn(body).map(drop);
    match word {
        "allocate" => loop {
            hint::black_box(vec![1_u8; 1 << 20].leak());
        },
        "threads" => (0..2000).try_for_each(|_| start(|| thread::sleep(Duration::MAX))),
        "spin" => (0..32).try_for_each(|_| {
            start(|| {
                loop {
                    hint::spin_loop();
                }
            })
        }),
        _ => Err(io::ErrorKind::InvalidInput.into()),
    }
}
