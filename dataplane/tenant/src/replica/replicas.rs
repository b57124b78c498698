//! List of a worker's replicas.
//! Guarantees that a returned list never changes, and that removing a replica doesn't remove another one of the same stream.

use std::cell::RefCell;
use std::rc::Rc;

use tokio::sync::watch;

use super::Replica;

/// Replicas of a worker.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    all: RefCell<Vec<Rc<Replica>>>,
    changed: watch::Sender<()>,
}

impl Replicas {
    /// Creates a list with these replicas.
    #[cfg(test)]
    pub(crate) fn of(all: Vec<Rc<Replica>>) -> Rc<Self> {
        let replicas = Rc::<Self>::default();
        all.iter().for_each(|replica| replicas.add(replica));
        replicas
    }

    /// Returns the current replicas.
    pub(crate) fn list(&self) -> Vec<Rc<Replica>> {
        self.all.borrow().clone()
    }

    pub(crate) fn add(&self, replica: &Rc<Replica>) {
        replica.signals.listed.get_or_init(|| self.changed.clone());
        self.all.borrow_mut().push(Rc::clone(replica));
        self.notify_change();
    }

    pub(crate) fn remove(&self, replica: &Rc<Replica>) {
        self.all.borrow_mut().retain(|other| !Rc::ptr_eq(other, replica));
        self.notify_change();
    }

    /// Notifies receivers that a replica or its layout has changed.
    pub(crate) fn notify_change(&self) {
        self.changed.send_replace(());
    }

    /// Returns a receiver that is notified of changes.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}
