//! Memory of TCP sockets, from `/proc`. Sources: `tcp(7)`, and `Documentation/networking/proc_net_tcp.rst` of Linux.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};

use tenure_server::SocketMemory;

use crate::memory::machine_bytes;

/// Returns the memory of all sockets of the machine, also from within a network namespace.
pub(super) fn memory() -> SocketMemory {
    let (read, page_bytes) = (fs::read_to_string, rustix::param::page_size() as u64);
    let used = |text: String| {
        text.lines()
            .find(|line| line.starts_with("TCP:"))?
            .rsplit(' ')
            .next()?
            .parse::<u64>()
            .ok()
    };
    let pressure = |text: String| text.split_whitespace().nth(1)?.parse::<u64>().ok();
    let pressure_pages = read("/proc/sys/net/ipv4/tcp_mem").ok().and_then(pressure);
    SocketMemory {
        used_bytes: read("/proc/net/sockstat").ok().and_then(used).unwrap_or(0) * page_bytes,
        // A namespace doesn't show the setting. This is its default.
        pressure_bytes: pressure_pages.map_or_else(|| machine_bytes() / 16, |pages| pages.saturating_mul(page_bytes)),
    }
}

/// Returns the bytes in both queues of each socket of this network namespace, by inode.
pub(super) fn queued_bytes() -> HashMap<u64, u64> {
    let queued = |line: String| {
        let mut fields = line.split_whitespace();
        let ((sent, received), inode) = (fields.nth(4)?.split_once(':')?, fields.nth(4)?.parse().ok()?);
        let bytes = |hex| u64::from_str_radix(hex, 16).ok();
        Some((inode, bytes(sent)? + bytes(received)?))
    };
    let files = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(File::open);
    let lines = files.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    lines.filter_map(queued).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn bytes_that_nobody_reads_are_found_in_the_two_sockets_of_their_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let receiver = listener.accept().unwrap().0;
        sender.set_nonblocking(true).unwrap();
        let written: usize = std::iter::from_fn(|| sender.write(&[0; 4096]).ok()).sum();
        let inodes = [&sender, &receiver].map(|socket| rustix::fs::fstat(socket).unwrap().st_ino);
        // The list can miss a socket while others come and go, and bytes are in both until they are acknowledged.
        let is_complete = |queued: HashMap<u64, u64>| {
            let bytes = inodes.map(|inode| queued.get(&inode).copied().unwrap_or(0));
            !bytes.contains(&0) && bytes.iter().sum::<u64>() == written as u64
        };
        assert!(std::iter::repeat_with(queued_bytes).take(10_000).any(is_complete));
        let SocketMemory {
            used_bytes,
            pressure_bytes,
        } = memory();
        assert!(pressure_bytes > machine_bytes() / 1000 && used_bytes < machine_bytes());
    }
}
