//! Rules of credit: granted credit is never revoked, and an append is never refused for lack of credit.

use super::writer::*;
use super::{World, skipped};
use crate::{AppendVerdict, Credit};

/// The credit limit never decreases under one leader, so late and lost answers do no harm. A new leader may return a
/// lower limit, because it doesn't know what others granted. Owners use the highest one that they have received.
pub async fn credit_is_never_revoked(world: &impl World) {
    let (_, mut writer) = owned_stream(world).await;
    let mut held = Credit::NONE;
    for round in 0..5 {
        let append = writer.write("x");
        let appended = settled(world, || world.log().append(append.clone())).await.unwrap();
        let renewed = writer.renew(world).await.unwrap();
        assert!(
            held <= appended.credit && appended.credit <= renewed.credit,
            "round {round}"
        );
        held = renewed.credit;
        if round == 1 && !world.stop_granting_credit().await {
            return skipped("credit_is_never_revoked", "stop granting credit");
        }
    }
}

/// An owner without credit is informed of that, but its appends are still accepted.
pub async fn append_is_never_refused_for_credit(world: &impl World) {
    let (_, mut writer) = owned_stream(world).await;
    if !world.stop_granting_credit().await {
        return skipped("append_is_never_refused_for_credit", "stop granting credit");
    }
    let payload = "x".repeat(1 << 10);
    let mut appended_bytes = 0;
    for _ in 0..64 {
        let append = writer.write(&payload);
        let appended = settled(world, || world.log().append(append.clone())).await.unwrap();
        assert_eq!(
            appended.verdict,
            AppendVerdict::Ok {
                lsn: writer.tail().unwrap()
            }
        );
        appended_bytes += append.records[0].charged_bytes();
        assert_eq!(appended.credit.left(appended_bytes), 0, "no credit was granted");
    }
}
