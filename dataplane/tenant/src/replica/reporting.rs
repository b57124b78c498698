//! Facts that a replica keeps for its reports. Leaves to the worker when one is sent.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tenure_types::WallTime;
use tokio::sync::Notify;

/// Facts that a replica keeps only for its reports, and its way to request one.
#[derive(Debug)]
pub(crate) struct Reporting {
    pub(crate) news: Rc<News>,
    /// See [`slots_crossed_at`](crate::messages::ReplicaReport::slots_crossed_at).
    pub(super) slots_crossed_at: Cell<Option<WallTime>>,
    pub(super) has_settled: Cell<bool>,
    /// Minimum memory that a child needs, if its inherited keys don't fit. Otherwise 0.
    pub(super) needed_bytes: Cell<usize>,
    /// Problem that keeps the replica from serving, described for an operator.
    pub(super) trouble: RefCell<Option<String>>,
}

impl Reporting {
    pub(super) fn new(news: Rc<News>) -> Self {
        Self {
            news,
            slots_crossed_at: Cell::new(None),
            has_settled: Cell::new(false),
            needed_bytes: Cell::new(0),
            trouble: RefCell::default(),
        }
    }

    /// Notes that the replica serves, or has seen another one serve.
    pub(crate) fn note_settled(&self) {
        self.has_settled.set(true);
        self.news.report_now();
    }

    /// Sets or clears the problem that keeps the replica from serving. Returns whether it changed.
    pub(super) fn note_trouble(&self, trouble: Option<String>) -> bool {
        let is_news = *self.trouble.borrow() != trouble;
        if is_news {
            self.trouble.replace(trouble);
            self.news.report_now();
        }
        is_news
    }
}

/// Notifications of a worker's replicas to its reporter.
#[derive(Debug, Default)]
pub(crate) struct News {
    pub(crate) urgent: Notify,
    pub(crate) activity: Notify,
}

impl News {
    /// Requests a report at once.
    pub(crate) fn report_now(&self) {
        self.urgent.notify_one();
    }

    /// Notes that a number may have changed or a reply may be waiting.
    pub(crate) fn note_activity(&self) {
        self.activity.notify_one();
    }
}
