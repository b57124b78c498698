//! Data that a tenant has left in a Unix socket. The kernel keeps it for as long as the tenant keeps its end, and charges the tenant nothing.
//! Guarantees that such a socket is empty, and takes no more data, before the node stops counting it.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use tokio::time::sleep;

/// Maximum interval between looks at a socket that isn't empty.
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Ends the node's side of a socket, and waits until the tenant has read the rest or has closed its end.
pub(super) async fn until_taken(own: UnixStream) {
    let _ = own.shutdown(Shutdown::Both);
    // With the smallest buffer, a socket is writable only while it holds about 1 KiB at most.
    let _ = SockRef::from(&own).set_send_buffer_size(0);
    // The runtime can't wait for that: it takes a socket that was shut down as always ready.
    let is_empty = || {
        let mut polled = [PollFd::new(&own, PollFlags::OUT)];
        poll(&mut polled, Some(&Timespec::default())).is_ok() && polled[0].revents().contains(PollFlags::OUT)
    };
    let mut pause = Duration::from_millis(1);
    while !is_empty() {
        sleep(pause).await;
        pause = LOOK_INTERVAL_MAX.min(pause + pause / 4);
    }
}

/// Drops the data in a copy of the tenant's end. Never blocks, because the socket is shut down first.
pub(super) fn discard(mut theirs: UnixStream) {
    let _ = (theirs.shutdown(Shutdown::Both)).and_then(|()| io::copy(&mut theirs, &mut io::sink()));
}
