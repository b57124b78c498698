//! Handshakes on helper threads.
//! Guarantees that a stranger's cryptography never runs on the caller's thread, and that a handshake holds no thread while it waits for its
//! client. Leaves to the caller how many steps run at once, and in which order.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Notify;
use tokio::task::{JoinError, spawn_blocking};

/// Waker of a handshake that waits for its client.
#[derive(Default)]
struct Woken(Notify);

/// Runs each step of a handshake on a helper thread. Fails if one panics.
///
/// `turn` waits until a step may run. Its result gets the step on the helper thread, and has to call it. `note` gets what that returns.
pub async fn on_helpers<T, Turn, Run, Noted>(
    mut handshake: BoxFuture<'static, T>,
    mut turn: impl FnMut() -> Turn,
    mut note: impl FnMut(Noted),
) -> Result<T, JoinError>
where
    T: Send + 'static,
    Turn: Future<Output = Run>,
    Run: FnOnce(&mut dyn FnMut()) -> Noted + Send + 'static,
    Noted: Send + 'static,
{
    let woken = Arc::<Woken>::default();
    loop {
        let (run, waker) = (turn().await, Waker::from(Arc::clone(&woken)));
        let step = move || {
            let mut polled = Poll::Pending;
            let noted = run(&mut || polled = handshake.poll_unpin(&mut Context::from_waker(&waker)));
            (polled, noted, handshake)
        };
        let (polled, noted, rest) = spawn_blocking(step).await?;
        note(noted);
        if let Poll::Ready(done) = polled {
            return Ok(done);
        }
        handshake = rest;
        woken.0.notified().await;
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn no_step_runs_on_the_thread_of_the_caller() {
        let (wake, woken) = futures::channel::oneshot::channel();
        let (mut wake, mut threads) = (Some(wake), Vec::new());
        let run = |step: &mut dyn FnMut()| {
            step();
            thread::current().id()
        };
        let note = |thread| {
            threads.push(thread);
            wake.take().map(|wake| wake.send(7));
        };
        assert_eq!(on_helpers(woken.boxed(), || ready(run), note).await.unwrap(), Ok(7));
        assert!(threads.len() == 2 && !threads.contains(&thread::current().id()));
    }
}
