//! SORT: expiry, limits and the log. Replies are compared with Redis in `dataplane/compat`.

use tenure_engine::{ImageOptions, Random};

use crate::harness::{Shard, after, options, roll_back_any, run_any};

fn any_change(random: &mut Random) -> String {
    let mut below = |limit| random.below(limit);
    let [key, other] = [(); 2].map(|()| ["a", "b", "c"][below(3)]);
    match below(6) {
        0 => format!("RPUSH {key} 1 {}", "2".repeat(below(9000))),
        1 => format!("SADD {key} 3 {}", below(9)),
        2 => format!("GEOADD {key} {} 38 {}", below(20), below(9)),
        3 => format!("GEOSEARCHSTORE {key} {other} FROMLONLAT 9 38 BYRADIUS 700 km STOREDIST"),
        _ => format!("SORT {other} ALPHA LIMIT {} 5 STORE {key}", below(3)),
    }
}

#[test]
fn a_replica_has_the_same_stored_results_and_they_can_be_rolled_back() {
    run_any(any_change);
    roll_back_any(any_change);
}

#[test]
fn patterns_treat_expired_keys_and_fields_as_missing() {
    let mut shard = after(&[
        "RPUSH l 1 2",
        "MSETEX 1 w1 9 PX 10",
        "SET w2 5",
        "HSETEX h1 PX 10 FIELDS 1 f v",
    ]);
    let line = "SORT l BY w* GET w* GET h*->f";
    shard.check(&[(line, r#"["5" (nil) "9" "v"]"#)]);
    shard.pass(10);
    shard.check(&[
        (line, r#"[(nil) (nil) "5" (nil)]"#),
        (&format!("{line} STORE d"), "(integer) 4"),
        ("LRANGE d 0 -1", r#"["" "" "5" ""]"#),
    ]);
}

#[test]
fn a_stored_result_is_limited_like_a_request() {
    let request_bytes_max = 1000;
    Shard::with(ImageOptions {
        request_bytes_max,
        ..options()
    })
    .check(&[
        ("RPUSH l 1", "(integer) 1"),
        ("SETRANGE w1 600 x", "(integer) 601"),
        ("SORT l GET w* STORE d", "(integer) 1"),
        (
            "SORT l GET w* GET w* STORE d",
            "(error) ERR the result is too large to store: it may take 1000 bytes, like a request",
        ),
        ("LLEN d", "(integer) 1"),
    ]);
}

#[test]
fn a_short_command_cannot_read_a_large_value_without_end() {
    let mut shard = Shard::new();
    for line in [
        "SETRANGE w1 8000000 x".to_owned(),
        format!("RPUSH l{}", " 1".repeat(3000)),
    ] {
        shard.run_alone(&line).unwrap();
    }
    for line in [
        "SORT l BY w* ALPHA".to_owned(),
        format!("SORT l{}", " GET #".repeat(3000)),
        format!("BITOP OR d{}", " w1".repeat(600)),
    ] {
        let error = shard.run_alone(&line).unwrap_err().to_string();
        assert!(
            error.starts_with("ERR the values are too large for one command"),
            "{error}"
        );
    }
}
