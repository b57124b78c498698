//! Geo searches against a search of all members. Replies are compared with Redis and Valkey in `dataplane/compat`.

use tenure_engine::Random;

use crate::harness::{Shard, after};

#[test]
fn a_search_finds_exactly_the_members_within_its_radius() {
    let mut random = Random::new(1);
    for (longitude, latitude) in [(13.0, 38.0), (180.0, 0.0), (0.0, 83.0), (-70.0, -67.0)] {
        let mut shard = Shard::new();
        let mut near = |centre: f64| centre + f64::from(u32::try_from(random.below(4000)).unwrap()) / 1000.0 - 1.9995;
        let wrapped = |degrees: f64| if degrees > 180.0 { degrees - 360.0 } else { degrees };
        let places = (0..150).map(|name| format!(" {} {} {name}", wrapped(near(longitude)), near(latitude)));
        shard.run(&format!("GEOADD g{}", places.collect::<String>()));
        for (centre, radius) in [(0, 20), (1, 60), (2, 150), (3, 400), (4, 30_000)] {
            let is_within = |name: &usize| {
                let distance = shard.run(&format!("GEODIST g {centre} {name} km"));
                distance.trim_matches('"').parse::<f64>().unwrap() <= f64::from(radius)
            };
            let expected = format!("(integer) {}", (0..150).filter(is_within).count());
            shard.check(&[(
                &format!("GEOSEARCHSTORE d g FROMMEMBER {centre} BYRADIUS {radius} km"),
                &expected,
            )]);
        }
    }
}

#[test]
fn scores_that_are_no_geohashes_and_endless_areas_have_a_reply() {
    let mut shard = after(&["ZADD g -inf a -1 b 0.5 c 1e19 d inf e"]);
    for line in [
        "GEOPOS g a b c d e",
        "GEOHASH g a b c d e",
        "GEODIST g a e",
        "GEOSEARCH g FROMMEMBER e BYRADIUS inf mi WITHDIST WITHHASH",
        "GEOSEARCH g FROMMEMBER a BYBOX inf 1e-320 m",
        "GEOSEARCH g BYPOLYGON 3 0 85 120 85 -120 85",
    ] {
        assert!(!shard.run(line).contains("(error)"), "{line}");
    }
}
