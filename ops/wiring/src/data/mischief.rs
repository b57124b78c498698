//! Lets a test act as an attacker who has taken over the process of a tenant. Only debug builds have this.
//! The process connects to a socket of the test, reads a word and its target on each line, does that, and answers with a line.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, hint, thread};

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::net::sockopt::set_socket_linger;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, getpriority_process, kill_process, prlimit, set_parent_process_death_signal,
};

/// Sends the id of this process, and obeys the test from now on.
pub(super) fn start(test: Arc<UnixStream>) -> io::Result<()> {
    writeln!(&*test, "{}", std::process::id())?;
    let obey = move || (BufReader::new(&*test).lines()).try_for_each(|line| writeln!(&*test, "{:?}", attempt(&line?)));
    thread::Builder::new().spawn(obey).map(drop)
}

fn attempt(line: &str) -> io::Result<()> {
    let (word, target) = line.split_once(' ').unwrap_or((line, ""));
    let process = || {
        target
            .parse()
            .ok()
            .and_then(Pid::from_raw)
            .ok_or(io::ErrorKind::InvalidInput)
    };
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
        "crash" => std::process::abort(),
        "log" => writeln!(io::stderr(), "{target}"),
        "shout" => loop {
            writeln!(io::stderr(), "{target}")?;
        },
        "read" => fs::read(target).map(drop),
        "write" => fs::write(target, "0"),
        "list" => fs::read_dir(target).map(drop),
        "look" => fs::metadata(target).map(drop),
        "fork" => Command::new(target).status().map(drop),
        "connect" => TcpStream::connect(target).map(drop),
        "connect-unix" => UnixStream::connect(target).map(drop),
        "listen" => TcpListener::bind(target).map(drop),
        "udp" => UdpSocket::bind(target).map(drop),
        "pair" => UnixStream::pair().map(drop),
        "copy" => io::stdin().as_fd().try_clone_to_owned().map(drop),
        "share" => Ok(memfd_create("", MemfdFlags::empty()).map(drop)?),
        "linger" => Ok(set_socket_linger(io::stdin(), Some(Duration::from_secs(100)))?),
        "signal" => Ok(kill_process(process()?, Signal::KILL)?),
        "see" => Ok(getpriority_process(Some(process()?)).map(drop)?),
        "limit" => Ok(prlimit(
            Some(process()?),
            Resource::Nofile,
            Rlimit {
                current: Some(0),
                maximum: Some(0),
            },
        )
        .map(drop)?),
        "survive" => Ok(set_parent_process_death_signal(None)?),
        _ => Err(io::ErrorKind::InvalidInput.into()),
    }
}
