//! Tests of connections over real sockets.

mod blocked;
mod departure;
mod ends;
mod export;
mod garbage;
mod growth;
mod handover;
mod held_replies;
mod instructions;
mod limits;
mod monitor;
mod pause;
mod pubsub;
mod quotas;
mod replica_reads;
mod requests;
mod routing;
mod sample;
mod scripts;
mod sleep;
mod slow;
mod statistics;
mod tracking;
mod transactions;
mod usage;
mod wait;
