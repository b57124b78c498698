//! Bound on the connections that have not logged in, for every port of every process.
//!
//! Guarantees that a new connection always gets a [`Seat`]. If the [`Lobby`] is full, the party with the most seats loses its oldest one. So
//! a flood displaces nobody who has fewer connections, and a client at the flood's own address has as long to log in as the flood needs to
//! fill the lobby. If many of the party's seats are for one destination, the oldest of those goes. This is longest queue drop (B. Suter et
//! al., "Design Considerations for Supporting TCP with Per-flow Queueing", INFOCOM 1998).
//! A [`Closer`] applies the same rule to connections that the server has ended, and whose clients still send.
//!
//! Leaves to the caller: deadlines, the memory of a connection, and what counts as a login.

mod helpers;
mod linger;
mod lobby;
mod network;
mod replayed;
mod seat;
mod seated;

pub use helpers::on_helpers;
pub use linger::{Closer, Lingering};
pub use lobby::Lobby;
pub use network::Network;
pub use replayed::Replayed;
pub use seat::Seat;
pub use seated::Seated;
