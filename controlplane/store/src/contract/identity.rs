//! Rules for authorities, the keys of nodes, and join tokens.

use tenure_control_model::{
    Admission, Authority, AuthorityState, Expect, Identity, JoinToken, JoinTokenId, Purpose, Revision, Write,
};
use tenure_types::{NodeId, NodeRole};

use super::UnderTest;
use super::sample::*;

/// So two control planes can't give one name to two nodes, or begin with two authorities.
pub async fn a_name_has_one_key_and_a_purpose_one_active_authority(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let identity = |key, revoked_at| Identity {
        key_sha256: [key; 32],
        name: NodeRole::Log.node(NodeId::new(2)),
        admission: Admission::Removed,
        address: "log.test:1".parse().ok(),
        expires_at: at(3),
        confirmed: 4,
        joined_at: at(1),
        revoked_at,
        revision: Revision::FIRST,
    };
    let authority = |hash, state| Authority {
        purpose: Purpose::Api,
        sha256: [hash; 32],
        state,
        certificate_pem: "certificate".to_owned(),
        key_pem: "key".to_owned(),
        created_at: at(1),
        since: at(2),
        revision: Revision::FIRST,
    };
    let changed = Expect::Revision(Revision::FIRST);
    for number in [200, 100, 150] {
        let key = Write::PutIdentity(identity(number, None), Expect::Absent);
        let active = Write::PutAuthority(authority(number, AuthorityState::Active), Expect::Absent);
        apply(&store, single(key).with(active)).await;
        let second = Write::PutIdentity(identity(1, None), Expect::Absent);
        assert_conflict(store.apply(single(second)).await, "the key of log-2");
        let second = Write::PutAuthority(authority(1, AuthorityState::Active), Expect::Absent);
        assert_conflict(store.apply(single(second)).await, "the authority for api");
        let retired = Write::PutAuthority(authority(number, AuthorityState::Retired), changed);
        apply(
            &store,
            single(Write::PutIdentity(identity(number, Some(at(2))), changed)).with(retired),
        )
        .await;
    }
}

/// One that works until it is revoked is kept.
pub async fn a_join_token_is_forgotten_after_its_end(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    for (id, expires_at, revoked_at) in [
        (3, None, None),
        (2, Some(at(1)), None),
        (1, Some(at(9)), Some(at(1))),
        (4, Some(at(9)), None),
    ] {
        let token = JoinToken {
            id: JoinTokenId::new(id.into()),
            roles: vec![NodeRole::Log, NodeRole::Snapshot],
            secret_sha256: [id; 32],
            created_at: at(0),
            expires_at,
            revoked_at,
            revision: Revision::FIRST,
        };
        apply(&store, Write::PutJoinToken(token, Expect::Absent)).await;
    }
    store.forget(at(5), at(5)).await.unwrap();
    assert_eq!(
        Vec::from_iter(
            store
                .world()
                .await
                .unwrap()
                .join_tokens
                .iter()
                .map(|token| token.id.get())
        ),
        [3, 4]
    );
}
