//! Connections of users that change or expire.
//! Guarantees that every client has the current permissions of its user before another request runs. A client is closed if its user is
//! deleted or expired, if it lacks a certificate that is now required, or if it receives messages or lines that it may not any more.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tenure_engine::command::specs;
use tenure_engine::{DatabaseNumber, OwnedArgs};
use tokio::time::timeout;

use super::Frontend;
use crate::access::{check, may_subscribe};
use crate::client::End;
use crate::node::UsersLease;
use crate::pubsub::Topic;

/// Maximum interval between looks at the wall clock while a user is going to expire. The clock may jump.
const EXPIRY_INTERVAL_MAX: Duration = Duration::from_secs(10);

impl Frontend {
    /// Gives every client the current state of its user.
    pub(super) fn apply_users(&self) {
        let (cluster, now) = (self.topology.layout(), self.clock.wall());
        let monitor = OwnedArgs::from_iter([b"monitor"]);
        self.access_digest.set(cluster.users.digest());
        for client in self.clients.list() {
            let Some(before) = client.user() else { continue };
            let user = cluster.users.get(before.name.as_bytes()).filter(|user| {
                let may_monitor = || check(user, &specs::MONITOR, monitor.as_args(), DatabaseNumber::FIRST).is_ok();
                let is_valid = user.created_at == before.created_at && !user.is_expired(now);
                is_valid
                    && cluster.users.admits(client.has_certificate.get())
                    && (!client.info.borrow().is_monitor || may_monitor())
            });
            client.set_user(user.map(Arc::clone));
            if user.is_none() {
                client.end(End::Revoked);
            }
        }
        self.channels.visit(|topic, name, client| {
            let is_lost = |user: Arc<_>| !may_subscribe(&user, name, topic == Topic::Pattern);
            if topic != Topic::Relay && client.user().is_some_and(is_lost) {
                client.end(End::Revoked);
            }
        });
    }

    /// Wakes the clients when a lease that one waits for is renewed, and when it is lost: an idle subscriber would otherwise stay here for
    /// ever. Never returns.
    pub(crate) async fn follow_lease(&self, lease: &UsersLease) -> Infallible {
        let mut losses = lease.losses();
        loop {
            tokio::select! {
                _ = losses.changed() => {}
                () = self.awaits_users.notified().then(|()| lease.valid(&self.clock)) => {}
            }
            self.clients.list().iter().for_each(|client| client.wake());
        }
    }

    /// Closes the connections of users when these expire. Never returns.
    pub(crate) async fn expire_users(&self) -> Infallible {
        let (mut changes, mut checked_at) = (self.topology.layout_changes(), self.clock.wall());
        loop {
            let (cluster, now) = (self.topology.layout(), self.clock.wall());
            let expiries = cluster.users.iter().filter_map(|user| user.expires_at);
            let next = expiries.filter(|at| *at > checked_at).min();
            drop(cluster);
            // The frontend keeps the sender alive.
            match next.map(|at| at.as_unix_millis().saturating_sub(now.as_unix_millis())) {
                None => _ = changes.changed().await,
                Some(0) => self.apply_users(),
                Some(millis) => {
                    _ = timeout(
                        Duration::from_millis(millis).min(EXPIRY_INTERVAL_MAX),
                        changes.changed(),
                    )
                    .await
                }
            }
            checked_at = now;
        }
    }
}
