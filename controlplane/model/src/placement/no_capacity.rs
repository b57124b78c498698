//! Error for a shard whose members (its primary and its replicas) could not be placed.

use std::fmt;

use tenure_types::size;

/// Required nodes, available nodes, and the reasons why the others are unsuitable. Displayed as a sentence for operators.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NoCapacity {
    /// Number of the shard that did not fit, from 1, and number of shards of the new cluster. `None` if one more member of an existing
    /// shard was requested.
    pub shard: Option<(u16, u16)>,
    /// Number of required nodes: one for each member to place.
    pub nodes_needed: usize,
    /// Number of different zones, without existing members of the shard, in which these nodes have to be. 0 if any zone will do.
    pub zones_needed: usize,
    /// Memory required for each member.
    pub memory_bytes: u64,
    /// Number of nodes with enough memory and a free port that have no existing member of the shard.
    pub nodes_with_room: usize,
    /// Number of zones of these nodes that have no existing member of the shard.
    pub zones_with_room: usize,
    /// Number of all nodes.
    pub nodes: usize,
    /// Number of nodes that are not alive.
    pub dead: usize,
    /// Number of live nodes that are drained or cordoned.
    pub cordoned: usize,
    /// Number of available nodes whose engine is too old for the data.
    pub outdated: usize,
    /// Number of available nodes that are excluded: the shard has a member there, is leaving the node, or has lost its member there.
    pub excluded: usize,
    /// Number of available nodes with too little free memory.
    pub without_memory: usize,
    /// Number of available nodes with enough memory but no free port.
    pub without_port: usize,
    /// Number of ports of these nodes that rest for other tenants.
    pub ports_of_others: usize,
    /// Whether the members would fit if members of a shard could share a zone.
    pub fits_if_zones_are_shared: bool,
}

impl std::error::Error for NoCapacity {}

impl fmt::Display for NoCapacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed = count(self.nodes_needed, "node");
        let memory = size(self.memory_bytes);
        let zones = self.in_zones(self.zones_needed);
        match self.shard {
            Some((shard, shards)) => write!(f, "shard {shard} of {shards}")?,
            None => f.write_str("one more replica of a shard")?,
        }
        write!(
            f,
            " needs {needed} with {memory} of free memory and a free port{zones}; "
        )?;
        match self.nodes_with_room {
            0 => f.write_str("no node qualifies")?,
            nodes => {
                let verb = if nodes == 1 { "qualifies" } else { "qualify" };
                let zones = self.in_zones(self.zones_with_room);
                write!(f, "{}{zones} {verb}", count(nodes, "node"))?;
            }
        }
        let others = self.others();
        if !others.is_empty() {
            write!(f, "; of {}, {}", count(self.nodes, "node"), others.join(", "))?;
        }
        if self.ports_of_others > 0 {
            let ports = count(self.ports_of_others, "port");
            write!(
                f,
                "; other tenants have left {ports} there, which the operator can free with `tenure port free`"
            )?;
        }
        if self.fits_if_zones_are_shared {
            f.write_str("; it would fit if replicas of a shard could share a zone")?;
        }
        Ok(())
    }
}

impl NoCapacity {
    fn in_zones(&self, zones: usize) -> String {
        match (self.zones_needed, self.shard) {
            (0, _) => String::new(),
            (_, Some(_)) => format!(" in {}", count(zones, "zone")),
            (_, None) => format!(" in {} without a replica", count(zones, "zone")),
        }
    }

    /// Returns the number of unsuitable nodes by reason, as text.
    fn others(&self) -> Vec<String> {
        let has = |nodes: usize| if nodes == 1 { "has" } else { "have" };
        let is = |nodes: usize| if nodes == 1 { "is" } else { "are" };
        let lacks = [
            (self.dead, is(self.dead), "not alive"),
            (self.cordoned, is(self.cordoned), "draining or drained"),
            (
                self.outdated,
                has(self.outdated),
                "an engine that is too old for the data",
            ),
            (self.excluded, has(self.excluded), "the shard already"),
            (self.without_memory, has(self.without_memory), "too little free memory"),
            (self.without_port, has(self.without_port), "no free port"),
        ];
        let some = lacks.into_iter().filter(|(nodes, ..)| *nodes > 0);
        some.map(|(nodes, verb, lack)| format!("{nodes} {verb} {lack}"))
            .collect()
    }
}

/// Returns a number with its noun, such as `1 node` or `2 nodes`.
pub(super) fn count(number: usize, thing: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {thing}{plural}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: NoCapacity = NoCapacity {
        shard: Some((3, 4)),
        nodes_needed: 3,
        zones_needed: 3,
        memory_bytes: 256 << 20,
        nodes_with_room: 2,
        zones_with_room: 2,
        nodes: 2,
        dead: 0,
        cordoned: 0,
        outdated: 0,
        excluded: 0,
        without_memory: 0,
        without_port: 0,
        ports_of_others: 0,
        fits_if_zones_are_shared: false,
    };

    #[test]
    fn the_error_names_the_required_and_the_available_nodes() {
        let cases = [
            (
                NONE,
                "shard 3 of 4 needs 3 nodes with 256 MiB of free memory and a free port in 3 zones; 2 nodes in 2 zones qualify",
            ),
            (
                NoCapacity {
                    zones_needed: 0,
                    nodes_with_room: 1,
                    nodes: 8,
                    dead: 1,
                    cordoned: 2,
                    without_memory: 3,
                    without_port: 1,
                    ..NONE
                },
                "shard 3 of 4 needs 3 nodes with 256 MiB of free memory and a free port; 1 node qualifies; of 8 nodes, 1 is not alive, \
                 2 are draining or drained, 3 have too little free memory, 1 has no free port",
            ),
            (
                NoCapacity {
                    shard: None,
                    nodes_needed: 1,
                    zones_needed: 1,
                    zones_with_room: 0,
                    nodes: 3,
                    excluded: 1,
                    fits_if_zones_are_shared: true,
                    ..NONE
                },
                "one more replica of a shard needs 1 node with 256 MiB of free memory and a free port in 1 zone without a replica; \
                 2 nodes in 0 zones without a replica qualify; of 3 nodes, 1 has the shard already; it would fit if replicas \
                 of a shard could share a zone",
            ),
        ];
        for (no_capacity, sentence) in cases {
            assert_eq!(no_capacity.to_string(), sentence);
        }
    }

    #[test]
    fn the_error_says_that_no_node_qualifies() {
        let none = NoCapacity {
            nodes_with_room: 0,
            zones_with_room: 0,
            dead: 2,
            ..NONE
        };
        let sentence = "shard 3 of 4 needs 3 nodes with 256 MiB of free memory and a free port in 3 zones; no node qualifies; \
                        of 2 nodes, 2 are not alive";
        assert_eq!(none.to_string(), sentence);
    }
}
