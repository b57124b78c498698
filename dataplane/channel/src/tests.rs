//! Both ends of a channel in one process, on real sockets.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use futures::FutureExt;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::*;

const HOSTILE: Trust = Trust::None { frame_bytes_max: 1000 };

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Text(String),
    Ask(Reply<u32>),
    Nested(Reply<(Passed<UnixStream>, Reply<u32>)>),
    Socket(u32, Passed<UnixStream>),
}

/// End of a channel whose receiver runs in a task.
struct End {
    sender: Sender<Message>,
    received: mpsc::UnboundedReceiver<Result<Message, Closed>>,
    task: tokio::task::JoinHandle<()>,
}

impl End {
    fn of(socket: UnixStream, trust: Trust) -> Self {
        let ((sender, mut receiver), (taken, received)) = (open(socket, trust), mpsc::unbounded_channel());
        let task = tokio::spawn(async move {
            loop {
                let next = receiver.next().await;
                let has_ended = next.is_err();
                if taken.send(next).is_err() || has_ended {
                    return;
                }
            }
        });
        Self { sender, received, task }
    }

    async fn next(&mut self) -> Result<Message, Closed> {
        self.received.recv().await.unwrap()
    }

    async fn asked(&mut self) -> Reply<u32> {
        let Ok(Message::Ask(reply)) = self.next().await else {
            panic!("the next message is a question");
        };
        reply
    }

    fn ask(&self) -> Answer<u32> {
        let (reply, answer) = reply();
        self.sender.send(Message::Ask(reply));
        answer
    }
}

/// Returns an end that trusts its peer, and the peer with this trust.
fn pair(trust: Trust) -> (End, End) {
    let (one, other) = UnixStream::pair().unwrap();
    (End::of(one, Trust::Full), End::of(other, trust))
}

fn socket_with(byte: u8) -> Passed<UnixStream> {
    let (mut one, other) = UnixStream::pair().unwrap();
    one.write_all(&[byte]).unwrap();
    other.into()
}

fn byte_of(socket: Passed<UnixStream>) -> u8 {
    let mut byte = [0];
    socket.take().unwrap().read_exact(&mut byte).unwrap();
    byte[0]
}

#[tokio::test]
async fn messages_of_any_size_arrive_in_order_each_with_its_own_socket() {
    let (one, mut other) = pair(Trust::Full);
    let sizes = [0, 5, 3000, 1 << 20, 7, 300_000, 9 << 20, 1];
    for (number, size) in (0..).zip(sizes) {
        one.sender.send(Message::Text("x".repeat(size)));
        one.sender.send(Message::Socket(u32::from(number), socket_with(number)));
    }
    assert!(one.sender.is_congested());
    for (number, size) in (0..).zip(sizes) {
        assert!(matches!(other.next().await, Ok(Message::Text(text)) if text.len() == size));
        let Ok(Message::Socket(sent, socket)) = other.next().await else {
            panic!("a socket follows each text");
        };
        assert_eq!((sent, byte_of(socket)), (u32::from(number), number));
    }
    one.sender.flushed().await;
    assert!(!one.sender.is_congested());
}

#[tokio::test]
async fn each_side_learns_when_the_other_answers_or_gives_up() {
    let (one, mut other) = pair(Trust::Full);
    let [answered, dropped, cancelled] = [(); 3].map(|()| one.ask());
    let [first, second, mut third] = [other.asked().await, other.asked().await, other.asked().await];
    drop((second, cancelled));
    first.send(7);
    assert_eq!((answered.await, dropped.await), (Some(7), None));
    third.closed().await;
    // Nobody has ever waited for this one.
    one.sender.send(Message::Ask(reply().0));
    other.asked().await.closed().await;
}

#[tokio::test]
async fn the_end_of_a_channel_ends_all_replies_after_those_that_were_answered() {
    let (mut one, mut other) = pair(Trust::Full);
    let (answered, open, _asked) = (one.ask(), one.ask(), other.ask());
    other.asked().await.send(1);
    let (_kept, mut owed) = (other.asked().await, one.asked().await);
    other.task.abort();
    assert!(matches!(one.next().await, Err(Closed::ByPeer)));
    assert_eq!((answered.await, open.await, one.ask().await), (Some(1), None, None));
    owed.closed().await;
}

#[tokio::test]
async fn an_answer_that_comes_too_late_loses_only_its_own_attachments() {
    let (mut one, mut other) = pair(Trust::Full);
    let (outer, late) = reply();
    one.sender.send(Message::Nested(outer));
    let Ok(Message::Nested(outer)) = other.next().await else {
        panic!("the question arrives");
    };
    let (inner, unanswered) = reply();
    drop(late);
    outer.send((socket_with(1), inner));
    other.sender.send(Message::Socket(2, socket_with(2)));
    assert_eq!(unanswered.await, None);
    let Ok(Message::Socket(2, socket)) = one.next().await else {
        panic!("the next message arrives");
    };
    assert_eq!(byte_of(socket), 2);
}

#[tokio::test]
async fn a_thread_can_block_for_an_answer_until_its_deadline() {
    let (one, mut other) = pair(Trust::Full);
    assert_eq!(one.ask().wait_until(Instant::now() + Duration::from_millis(1)), None);
    other.asked().await.closed().await;
    let answer = one.ask();
    let waiting = tokio::task::spawn_blocking(|| answer.wait_until(Instant::now() + Duration::from_secs(60)));
    other.asked().await.send(3);
    assert_eq!(waiting.await.unwrap(), Some(3));
}

#[tokio::test]
async fn a_hostile_peer_can_send_no_long_or_invalid_frame_and_no_socket() {
    let (one, mut other) = pair(HOSTILE);
    one.sender.send(Message::Text("x".repeat(1000)));
    assert!(matches!(other.next().await, Err(Closed::TooLong { .. })));
    let (one, mut other) = pair(HOSTILE);
    one.sender.send(Message::Socket(1, socket_with(1)));
    assert!(matches!(other.next().await, Err(Closed::Socket(_))));
    // An unknown kind, an unknown message, and a question without its reply.
    for (kind, body) in [(9, 0), (0, 9), (0, 1)] {
        let (mut socket, of_other) = UnixStream::pair().unwrap();
        socket
            .write_all(&[&[1, 0, 0, 0, kind][..], &[0; 18], &[body]].concat())
            .unwrap();
        assert!(matches!(End::of(of_other, HOSTILE).next().await, Err(Closed::Invalid)));
    }
}

#[tokio::test]
async fn a_hostile_peer_is_not_read_while_it_has_too_many_requests_even_cancelled_ones() {
    let (one, mut other) = pair(HOSTILE);
    let mut held = Vec::new();
    for _ in 0..16_384 {
        drop(one.ask());
        held.push(other.asked().await);
    }
    one.sender.send(Message::Text("next".to_owned()));
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(other.next().now_or_never().is_none());
    held.pop();
    assert!(matches!(other.next().await, Ok(Message::Text(_))));
}

#[tokio::test]
async fn a_hostile_peer_is_not_read_while_it_does_not_read() {
    let (socket, of_other) = UnixStream::pair().unwrap();
    let ((sender, mut receiver), mut other) = (open::<_, Message>(socket, Trust::Full), End::of(of_other, HOSTILE));
    other.sender.send(Message::Text("x".repeat(9 << 20)));
    sender.send(Message::Text("next".to_owned()));
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(other.next().now_or_never().is_none());
    receiver.next().await.unwrap();
    assert!(matches!(other.next().await, Ok(Message::Text(_))));
}

/// Returns the first result of an end that has asked one question, and then gets these frames and an empty text.
async fn after_frames(frames: &[(Kind, u8, &[u8])]) -> Result<Message, Closed> {
    let (mut socket, of_other) = UnixStream::pair().unwrap();
    let mut other = End::of(of_other, HOSTILE);
    drop(other.ask());
    for (kind, replies, body) in frames.iter().chain([&(Kind::Message, 0, &[0, 0][..])]) {
        let head = [u8::try_from(body.len()).unwrap(), 0, 0, 0, *kind as u8, 0, *replies];
        // Fails if an earlier frame has closed the channel.
        drop(socket.write_all(&[&head[..], &[0; 16], body].concat()));
    }
    other.next().await
}

#[tokio::test]
async fn a_hostile_peer_can_put_one_reply_into_a_frame_and_end_each_reply_once() {
    use Kind::{Answer, Cancelled, Dropped};
    assert!(after_frames(&[(Dropped, 0, &[])]).await.is_ok());
    assert!(after_frames(&[(Answer, 1, &[7]), (Cancelled, 0, &[])]).await.is_ok());
    let invalid: [&[(Kind, u8, &[u8])]; 7] = [
        &[(Kind::Message, 2, &[1])],
        &[(Answer, 2, &[7])],
        &[(Dropped, 1, &[])],
        &[(Dropped, 0, &[7])],
        &[(Cancelled, 0, &[])],
        &[(Dropped, 0, &[]), (Answer, 0, &[7])],
        &[(Answer, 1, &[7]), (Cancelled, 0, &[]), (Cancelled, 0, &[])],
    ];
    for frames in invalid {
        assert!(matches!(after_frames(frames).await, Err(Closed::Invalid)), "{frames:?}");
    }
}

#[test]
fn a_small_frame_that_waits_counts_with_the_memory_that_it_takes() {
    let (socket, _unread) = UnixStream::pair().unwrap();
    let (sender, _receiver) = open::<(), ()>(socket, HOSTILE);
    (0..50_000).for_each(|_| sender.send(()));
    assert!(sender.is_congested());
}
