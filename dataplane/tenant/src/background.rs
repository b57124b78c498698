//! Freeing of large values on another thread.
//! Guarantees that the caller never waits for that thread.

use std::sync::mpsc::{SyncSender, sync_channel};

/// Frees a value on another thread. With millions of elements this takes seconds, and clients wait for this thread. Each thread has one such
/// helper, and frees the value itself while that is behind.
pub(crate) fn drop_in_background<T: Send + 'static>(large: T) {
    const BACKLOG_MAX: usize = 256;
    thread_local! {
        static HELPER: SyncSender<Box<dyn Send>> = {
            let (sender, values) = sync_channel(BACKLOG_MAX);
            let thread = std::thread::Builder::new().name("forget".to_owned());
            let _ = thread.spawn(move || values.into_iter().for_each(drop));
            sender
        };
    }
    // Each of the errors contains the value.
    let _ = HELPER.try_with(|helper| helper.try_send(Box::new(large)));
}

/// Resolves when the values that this thread has passed to [`drop_in_background`] are freed.
pub(crate) async fn freed() {
    let (last, dropped) = tokio::sync::oneshot::channel::<()>();
    drop_in_background(last);
    let _ = dropped.await;
}
