//! Requests of a client whose transaction is still open when the drain for a planned change times out.
//! Guarantees that none of them reads or changes data. Leaves to the connection to close once the transaction has ended.
//!
//! Closing at once would be wrong: libraries send the rest of a transaction on their next connection, without its WATCH or MULTI.

use tenure_engine::Reply;
use tenure_engine::command::Flags;

use super::Dispatch;
use crate::output::Writer;
use crate::session::{Next, Registered, Rejection};

impl Dispatch<'_, '_> {
    /// Answers a request so that the transaction fails. Returns `None` for one that runs as usual, such as MULTI, DISCARD or PING.
    #[cold]
    pub(super) fn abort_transaction(&mut self, command: &Registered) -> Option<Result<Next, Rejection>> {
        let (flags, is_queueing) = (command.spec().flags, self.session.transaction.is_some());
        if is_queueing && flags.has(Flags::RUNS_QUEUE) {
            // Null makes an application start again with WATCH. Without WATCH it would not look for null, and so gets no reply.
            if self.session.watch.take().is_some() {
                Writer::new(self.output, self.session.protocol, usize::MAX).null_array();
            }
            Some(Ok(Next::Close))
        } else if is_queueing && !flags.has(Flags::NOT_QUEUED) {
            self.output.put(b"+QUEUED\r\n");
            Some(Ok(Next::Continue))
        } else if command.request().uses_data() || flags.has(Flags::PUBSUB) {
            // The watch ends here, because the application may have forgotten it and never send EXEC.
            let (frontend, watch) = (&self.replica.frontend, self.session.watch.take());
            if let Some(warning) = watch.and(frontend.lost_watch_warning(self.client)) {
                frontend.push([self.client].into_iter(), &warning);
            }
            Some(Err(self.reject(Some(command), Rejection::WatchEnded)))
        } else {
            None
        }
    }
}
