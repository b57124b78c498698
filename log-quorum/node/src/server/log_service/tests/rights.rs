//! Rights of each role, at a real node and over TLS.

use futures::StreamExt;
use tenure_identity::{Grant, Name};
use tenure_log::{
    Append, CallError, Create, CreateRefused, Delete, Draft, EngineVersion, Fence, Log, Nomination, Release, Renew,
    StreamPoint, Trim, Unknown,
};
use tenure_log_protocol::Chain;
use tenure_types::{
    Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, NodeName, Owner, StreamId, TenantId, WallTime,
};
use tenure_wire::log_v1 as wire;
use tonic::{Code, Status};

use super::{BOUND, NODE, STREAM, World, beside_a_node};
use crate::QuorumLog;
use crate::generated::log_client::LogClient;
use crate::generated::raft_client::RaftClient;
use crate::transport::Transport;
use crate::transport::tests::{credentials, credentials_of};

const INCARNATION: Incarnation = Incarnation::new(9).unwrap();
const PROBE: StreamId = StreamId::probe(GroupId::new(0));

fn transport(world: &World, caller: &str) -> Transport {
    let name = caller.parse::<NodeName>().map_or(Name::Control, Name::from);
    world.transport_of(Some(credentials_of(name)), usize::MAX)
}

fn client(world: &World, caller: &str) -> QuorumLog {
    World::client(transport(world, caller), BOUND)
}

fn admit_snapshotters(world: &World, numbers: &[u64]) {
    let own = world.credentials.as_ref().unwrap();
    let snapshotters = Some(numbers.iter().copied().map(NodeId::new).collect());
    own.replace(Grant {
        snapshotters,
        ..Grant::clone(&own.grant())
    })
    .unwrap();
}

fn trim(stream: StreamId) -> Trim {
    let point = StreamPoint {
        lsn: Lsn::FIRST,
        chain: Chain::start_of(stream),
    };
    Trim {
        stream,
        upto: point.lsn,
        newest: point,
        second_newest: point,
        archived: None,
    }
}

fn is_judged<T, R>(answer: Result<T, CallError<R>>) -> bool {
    !matches!(answer, Err(CallError::Unknown(Unknown::Denied)))
}

fn is_served<T>(response: Result<T, Status>) -> bool {
    !response.is_err_and(|status| status.code() == Code::PermissionDenied)
}

/// Makes each call about a stream, and returns the names of those that are not denied.
async fn allowed(world: &World, caller: &str, stream: StreamId) -> String {
    let (log, channel) = (
        client(world, caller),
        transport(world, caller).channel(NODE, "log:1").unwrap(),
    );
    let (epoch, incarnation, under_lease) = (Epoch::new(7), INCARNATION, false);
    let fence = |node, nomination| {
        let (owner, lease) = (
            Owner::new(NodeId::new(node), incarnation),
            LeaseLength::from_millis(1000).unwrap(),
        );
        log.fence(Fence {
            nomination,
            ..Fence::by_control_plane(stream, epoch, owner, lease)
        })
    };
    let by_self = Nomination::BySelf { expect_tail: None };
    let draft = Draft {
        epoch,
        incarnation,
        written_at: WallTime::from_unix_millis(1),
        engine_version: EngineVersion::new(1),
        payload: "forged".into(),
    };
    let append = Append {
        stream,
        epoch,
        incarnation,
        under_lease,
        prev_lsn: None,
        records: vec![draft.close(Lsn::FIRST, Chain::start_of(stream))],
    };
    let renew = crate::convert::renew_to_wire(&Renew {
        stream,
        epoch,
        incarnation,
        under_lease,
    });
    let renew = wire::RenewRequest {
        renews: vec![renew],
        ..wire::RenewRequest::default()
    };
    let describe = wire::DescribeRequest {
        group: 0,
        streams: vec![stream.to_bits()],
    };
    let open = Some(wire::TailOpen {
        stream: stream.to_bits(),
        from: 1,
    });
    let mut rpc = LogClient::new(channel);
    let calls = [
        ("describe", is_served(rpc.describe(describe).await)),
        (
            "tail",
            is_served(rpc.tail(futures::stream::iter([wire::TailRequest { open }])).await),
        ),
        ("renew", is_served(rpc.renew(renew).await)),
        ("append", is_judged(log.append(append).await)),
        (
            "release",
            is_judged(
                log.release(Release {
                    stream,
                    epoch,
                    incarnation,
                })
                .await,
            ),
        ),
        ("take-over", is_judged(fence(2, by_self).await)),
        ("take-over-as-other", is_judged(fence(3, by_self).await)),
        ("fence", is_judged(fence(2, Nomination::ByControlPlane).await)),
        ("fence-after-loss", is_judged(fence(2, Nomination::AfterLoss).await)),
        ("trim", is_judged(log.trim(trim(stream)).await)),
        ("delete", log.delete(Delete { stream }).await != Err(Unknown::Denied)),
    ];
    Vec::from_iter(
        calls
            .into_iter()
            .filter_map(|(name, is_allowed)| is_allowed.then_some(name)),
    )
    .join(" ")
}

#[tokio::test]
async fn each_role_can_make_only_its_own_calls() {
    beside_a_node(Some(credentials()), async |world| {
        admit_snapshotters(&world, &[1]);
        let as_owner = "describe tail renew append release take-over";
        let of_probes = format!("{as_owner} take-over-as-other fence trim");
        for (caller, stream, expected) in [
            ("data-2", STREAM, as_owner),
            ("data-2", PROBE, &of_probes),
            ("data-2", StreamId::BULLETIN, "describe tail"),
            ("snapshot-1", STREAM, "describe tail trim"),
            ("snapshot-1", StreamId::BULLETIN, "describe"),
            ("snapshot-2", STREAM, "describe"),
            ("log-2", STREAM, ""),
            ("control", STREAM, &format!("{of_probes} delete")),
        ] {
            assert_eq!(allowed(&world, caller, stream).await, expected, "{caller} at {stream}");
            let channel = transport(&world, caller).channel(NODE, "log:1").unwrap();
            let verifies = is_served(LogClient::new(channel.clone()).verify(wire::VerifyRequest {}).await);
            let quorum = 1_u128.to_be_bytes().to_vec().into();
            let greets = is_served(RaftClient::new(channel).hello(wire::RaftHelloRequest { quorum }).await);
            assert_eq!((verifies, greets), (caller == "control", caller == "log-2"), "{caller}");
        }
    })
    .await;
}

#[tokio::test]
async fn only_a_control_plane_creates_a_stream_and_a_data_node_learns_what_became_of_it() {
    beside_a_node(Some(credentials()), async |world| {
        let create = Create::new(STREAM, TenantId::new(1));
        let (control, data) = (client(&world, "control"), client(&world, "data-1"));
        for caller in ["data-1", "snapshot-1", "log-1"] {
            assert!(!is_judged(client(&world, caller).create(create).await), "{caller}");
        }
        assert_eq!(control.describe(vec![STREAM]).next().await.unwrap().outcome, Ok(None));
        control.create(create).await.unwrap();
        assert_eq!(data.create(create).await, Ok(()));
        control.delete(Delete { stream: STREAM }).await.unwrap();
        assert_eq!(
            data.create(create).await,
            Err(CallError::Refused(CreateRefused::Deleted))
        );
    })
    .await;
}

#[tokio::test]
async fn a_snapshotter_gets_its_rights_without_a_new_connection() {
    beside_a_node(Some(credentials()), async |world| {
        let log = client(&world, "snapshot-2");
        assert!(
            is_judged(log.trim(trim(STREAM)).await),
            "no control plane has made the grant"
        );
        for (admitted, may_trim) in [(&[][..], false), (&[1, 2], true)] {
            admit_snapshotters(&world, admitted);
            assert_eq!(is_judged(log.trim(trim(STREAM)).await), may_trim);
        }
        let mut families = world.registry.gather().into_iter();
        let denied = families.find(|family| family.name() == "tenure_log_denied_calls_total");
        assert_eq!(denied.unwrap().get_metric()[0].get_counter().get_value(), 1.0);
    })
    .await;
}
