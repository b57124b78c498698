//! Hedged requests (J. Dean and L. A. Barroso, "The Tail at Scale", CACM 56(2), 2013): when a node is late, the next one is asked, too.
//! The late request is not cancelled. So a node that hangs costs one delay, and one that is only far away still answers.

use std::time::Duration;

use futures::stream::{FuturesUnordered, Stream, StreamExt};
use tokio::time::timeout;

/// Time without an answer after which another node is asked. A node that hangs must not cost a lease, and the shortest is 1.2 s.
pub(super) const HEDGE_AFTER: Duration = Duration::from_millis(500);

/// Returns the outcomes of requests as they arrive. Sends the next request when the caller wants another outcome, or when none has
/// arrived for [`HEDGE_AFTER`]. The caller sets the deadline.
pub(super) fn hedged<F: Future>(requests: Vec<F>) -> impl Stream<Item = F::Output> {
    let begin = (requests.into_iter(), FuturesUnordered::new());
    futures::stream::unfold(begin, |(mut unsent, mut in_flight)| async {
        loop {
            in_flight.extend(unsent.next());
            if let Ok(outcome) = timeout(HEDGE_AFTER, in_flight.next()).await {
                return Some((outcome?, (unsent, in_flight)));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_request_is_joined_by_the_next_one_and_still_counts() {
        let began = Instant::now();
        let request = |millis| async move {
            sleep(Duration::from_millis(millis)).await;
            (millis, began.elapsed().as_millis())
        };
        let outcomes: Vec<_> = hedged([10, 2000, 20].map(request).into()).collect().await;
        assert_eq!(outcomes, [(10, 10), (20, 530), (2000, 2010)]);
    }
}
