//! Rules for API keys.

use futures::future;
use tenure_control_model::{ApiKey, Expect, Role, SignIn, TenantKey, Write};

use super::UnderTest;
use super::sample::*;

/// Revoked and expired keys, and those of other owners, are not counted.
pub async fn live_keys_of_a_tenant_are_counted(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    let tenant = TenantKey::new(1);
    assert_eq!(store.live_api_keys(tenant, at(20)).await.unwrap(), 0);
    let lives = |number, expires_at| ApiKey {
        expires_at,
        ..api_key(number)
    };
    let revoked = ApiKey {
        revoked_at: Some(at(15)),
        ..lives(4, None)
    };
    let keys = [
        lives(1, None),
        lives(2, Some(at(21))),
        lives(3, Some(at(20))),
        revoked,
        platform_owner(5),
    ];
    for key in keys {
        apply(&store, Write::PutApiKey(key, Expect::Absent)).await;
    }
    assert_eq!(store.live_api_keys(tenant, at(20)).await.unwrap(), 2);
}

/// The revocations run concurrently.
pub async fn two_owners_cannot_revoke_each_other_at_the_same_time(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    for number in [1, 2] {
        apply(&store, Write::PutApiKey(platform_owner(number), Expect::Absent)).await;
    }
    let revoke = |number| store.apply(single(Write::RevokeApiKey(platform_owner(number).id, at(20))));
    let (one, other) = future::join(revoke(1), revoke(2)).await;
    let refused = match (one, other) {
        (Ok(_), refused) | (refused, Ok(_)) => refused,
        both => panic!("both were refused or both succeeded: {both:?}"),
    };
    assert_in_use(refused, "API key key_");
    assert!(store.platform_owner_lives(at(20)).await.unwrap());
}

/// Keys of tenants, keys with other roles, and expired keys can be revoked.
pub async fn the_last_permanent_owner_key_of_the_platform_cannot_be_revoked(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    let ends = |number, millis| ApiKey {
        expires_at: Some(at(millis)),
        ..platform_owner(number)
    };
    let of_tenant = ApiKey {
        tenant: Some(TenantKey::new(1)),
        ..platform_owner(4)
    };
    let admin = ApiKey {
        role: Role::Admin,
        ..platform_owner(5)
    };
    for key in [platform_owner(1), ends(2, 30), ends(3, 15), of_tenant, admin] {
        apply(&store, Write::PutApiKey(key, Expect::Absent)).await;
    }
    let revoke = |number| store.apply(single(Write::RevokeApiKey(platform_owner(number).id, at(20))));
    assert_in_use(revoke(1).await, "API key key_");
    assert_eq!(
        store.api_key(platform_owner(1).id).await.unwrap(),
        Some(platform_owner(1))
    );
    for number in [2, 3, 4, 5, 2] {
        revoke(number).await.unwrap();
    }
    assert_in_use(revoke(1).await, "API key key_");
    // An owner key that expires is no replacement.
    apply(&store, Write::PutApiKey(ends(6, 1000), Expect::Absent)).await;
    assert_in_use(revoke(1).await, "API key key_");
    apply(&store, Write::PutApiKey(platform_owner(7), Expect::Absent)).await;
    revoke(1).await.unwrap();
    revoke(1).await.unwrap();
    assert_in_use(revoke(7).await, "API key key_");
    assert_conflict(revoke(99).await, "API key key_");
}

/// Keys of tenants, keys with other roles, and revoked or expired keys do not count.
pub async fn only_a_valid_owner_key_of_the_platform_counts(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    assert!(!store.platform_owner_lives(at(20)).await.unwrap());
    let others = [
        ApiKey {
            tenant: Some(TenantKey::new(1)),
            ..platform_owner(1)
        },
        ApiKey {
            role: Role::Admin,
            ..platform_owner(2)
        },
        ApiKey {
            revoked_at: Some(at(13)),
            ..platform_owner(3)
        },
        ApiKey {
            expires_at: Some(at(20)),
            ..platform_owner(4)
        },
    ];
    for key in others {
        apply(&store, Write::PutApiKey(key, Expect::Absent)).await;
    }
    assert!(!store.platform_owner_lives(at(20)).await.unwrap());
    assert!(
        store.platform_owner_lives(at(19)).await.unwrap(),
        "its key has not expired yet"
    );
    apply(&store, Write::PutApiKey(platform_owner(5), Expect::Absent)).await;
    assert!(store.platform_owner_lives(at(20)).await.unwrap());
}

/// Links don't displace sessions.
pub async fn sign_ins_are_limited_deleted_once_and_forgotten(under_test: &mut impl UnderTest) {
    let (store, key) = (under_test.store(), platform_owner(1));
    let row = |number: u8| SignIn {
        secret_sha256: [number; 32],
        key: key.id,
        is_link: number > 0,
        expires_at: at(10 + u64::from(number)),
    };
    let rows = (0..).take(crate::sign_ins::OF_KEY_MAX as usize + 2).map(row);
    let with_key = single(Write::PutApiKey(key.clone(), Expect::Absent));
    apply(
        &store,
        rows.fold(with_key, |change, row| change.with(Write::AddSignIn(row))),
    )
    .await;
    for (number, is_kept) in [(0, true), (1, false), (2, true)] {
        assert_eq!(store.sign_in([number; 32]).await.unwrap(), is_kept.then(|| row(number)));
    }
    apply(&store, Write::DeleteSignIn([2; 32])).await;
    assert!(store.apply(single(Write::DeleteSignIn([2; 32]))).await.is_err());
    store.forget(at(13), at(0)).await.unwrap();
    for (number, is_kept) in [(0, false), (3, false), (4, true)] {
        assert_eq!(store.sign_in([number; 32]).await.unwrap().is_some(), is_kept);
    }
}
