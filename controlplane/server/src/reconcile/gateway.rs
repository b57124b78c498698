//! Stores the configured ports for clients and the addresses of the data nodes when they have changed. That begins a new generation, with
//! which every node learns of it.

use tenure_control_model::{Change, Gateway, GatewayNode, Node, Write};
use tenure_types::NodeRole;

use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    let node = |node: &Node| {
        let identity = view
            .identity(NodeRole::Data.node(node.id))
            .map(|identity| identity.key_sha256);
        // Whoever had an earlier key of the node knows what was derived from its secret.
        let known = view.gateway.node(node.id).filter(|known| known.identity == identity);
        GatewayNode {
            id: node.id,
            host: node.host.clone(),
            identity,
            secret: known.map_or_else(rand::random, |known| known.secret),
        }
    };
    let gateway = Gateway {
        host: view.options.clients.host.clone(),
        shared_port: view.options.clients.shared_port,
        nodes: view.nodes.iter().map(node).collect(),
        last_port: view.gateway.last_port,
    };
    if gateway == view.gateway {
        return Vec::new();
    }
    // A cluster that was created meanwhile has changed `last_port`.
    let unchanged = Change::from(Write::ExpectGeneration(view.generation));
    vec![unchanged.with(Write::PutGateway(gateway))]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Clients;
    use crate::options::Options;
    use crate::testing::{observed, world};

    #[test]
    fn nodes_learn_of_another_configuration_and_of_another_address_once() {
        let (mut world, observed, mut options) = (world(), observed(), Options::default());
        let learn = |world: &mut tenure_control_model::World, options: &Options| {
            let mut changes = plan(&View::of(world, &observed, options));
            let write = changes.pop().and_then(|mut change| change.writes.pop());
            let Some(Write::PutGateway(gateway)) = write else {
                return false;
            };
            world.gateway = gateway;
            true
        };
        assert!(!learn(&mut world, &options));
        world.nodes[1].host = "data-2.test".parse().unwrap();
        assert!(learn(&mut world, &options));
        options.clients = Clients {
            host: Some("redis.example.com".to_owned()),
            shared_port: Some(6379),
            ..Clients::default()
        };
        assert!(learn(&mut world, &options));
        assert!(!learn(&mut world, &options));
    }
}
