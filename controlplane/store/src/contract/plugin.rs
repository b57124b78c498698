//! Rules for plugins, their modules and their attachments to clusters.

use tenure_control_model::{
    Attachment, Change, Expect, LineId, PLUGIN_BYTES_OF_TENANT_MAX, PLUGINS_OF_CLUSTER_MAX, Plugin, PluginId,
    PluginLogLine, Revision, TenantKey, Write,
};

use super::UnderTest;
use super::sample::*;
use crate::plugin_logs::{FAULTS_MAX, PRINTED_MAX};
use crate::{Limit, Page, StoreError};

fn assert_full(result: Result<u64, StoreError>, expected: Limit) {
    match result {
        Err(StoreError::Full { limit, .. }) => assert_eq!(limit, expected),
        other => panic!("not full: {other:?}"),
    }
}

fn add(plugin: &Plugin) -> Write {
    Write::AddPlugin(plugin.clone(), module(plugin))
}

/// The module is stored byte by byte, including zeros.
pub async fn a_plugin_and_its_module_are_read_back(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    let plugin = plugin(1);
    apply(&store, add(&plugin)).await;
    under_test.restart().await;
    let store = under_test.store();
    let found = store.plugin(plugin.tenant, &plugin.name, plugin.version).await.unwrap();
    assert_eq!(found.as_ref(), Some(&plugin));
    let found = store.plugin_of_module(plugin.tenant, plugin.sha256).await.unwrap();
    assert_eq!(found.as_ref(), Some(&plugin));
    assert_eq!(store.module(plugin.id).await.unwrap(), Some(module(&plugin)));
    assert_eq!(store.module(PluginId::new(9)).await.unwrap(), None);
    let other = TenantKey::new(2);
    assert_eq!(store.plugin(other, &plugin.name, plugin.version).await.unwrap(), None);
    assert_eq!(store.plugin_of_module(other, plugin.sha256).await.unwrap(), None);
}

/// Different tenants can push the same version or module.
pub async fn versions_and_modules_are_unique_within_a_tenant(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    apply(&store, Write::PutTenant(tenant(2), Expect::Absent)).await;
    apply(&store, add(&plugin(1))).await;
    let same_version = Plugin {
        name: plugin(1).name,
        version: plugin(1).version,
        ..plugin(2)
    };
    let same_module = Plugin {
        sha256: plugin(1).sha256,
        ..plugin(2)
    };
    for duplicate in [same_version, same_module] {
        assert_conflict(store.apply(single(add(&duplicate))).await, "plugin ");
        let of_other_tenant = Plugin {
            id: PluginId::new(duplicate.id.get() + 100),
            tenant: TenantKey::new(2),
            ..duplicate
        };
        apply(&store, add(&of_other_tenant)).await;
        apply(&store, Write::DeletePlugin(of_other_tenant.id)).await;
    }
    assert_eq!(store.module(plugin(2).id).await.unwrap(), None);
}

/// The limits are checked in the transaction that adds the version, so they also hold for concurrent callers.
pub async fn the_number_and_size_of_plugins_per_tenant_are_limited(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    apply(&store, Write::PutTenant(tenant(2), Expect::Absent)).await;
    let max = tenant(1).spec.plugins_max;
    let writes = (1..=max).map(|number| add(&plugin(number))).collect();
    apply(&store, Change { writes }).await;
    assert_full(
        store.apply(single(add(&plugin(1000)))).await,
        Limit::PluginsOfTenant { used: max, max },
    );
    assert_conflict(store.apply(single(add(&plugin(1)))).await, "plugin ");
    let large = |number, bytes| Plugin {
        tenant: TenantKey::new(2),
        bytes,
        ..plugin(number)
    };
    apply(&store, add(&large(2001, PLUGIN_BYTES_OF_TENANT_MAX - 1))).await;
    assert_full(
        store.apply(single(add(&large(2002, 2)))).await,
        Limit::PluginBytesOfTenant,
    );
    apply(&store, add(&large(2003, 1))).await;
    assert_eq!(store.plugins(TenantKey::new(2), None, &all()).await.unwrap().len(), 2);
    assert_eq!(
        store.module(PluginId::new(2002)).await.unwrap(),
        None,
        "the refused module was not stored"
    );
}

/// An attachment is returned with the data of the version that it currently names.
pub async fn an_attachment_is_read_with_its_plugin(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let next = Plugin {
        name: plugin(1).name,
        ..plugin(2)
    };
    apply(&store, single(add(&plugin(1))).with(add(&next))).await;
    apply(
        &store,
        Write::PutAttachment(attachment(&cluster, &plugin(1)), Expect::Absent),
    )
    .await;
    let attached = store.world().await.unwrap().attachments;
    assert_eq!(attached, [attachment(&cluster, &plugin(1))]);
    let swapped = Attachment {
        attached_at: at(99),
        ..attachment(&cluster, &next)
    };
    let first = Expect::Revision(Revision::FIRST);
    apply(&store, Write::PutAttachment(swapped.clone(), first)).await;
    let expected = Attachment {
        revision: Revision::FIRST.next(),
        ..swapped.clone()
    };
    assert_eq!(
        store.world().await.unwrap().attachments,
        std::slice::from_ref(&expected)
    );
    assert_conflict(
        store.apply(single(Write::PutAttachment(swapped.clone(), first))).await,
        "plugin ",
    );
    let absent = Write::PutAttachment(swapped, Expect::Absent);
    assert_conflict(store.apply(single(absent)).await, "plugin ");
    let detach = |revision| Write::DeleteAttachment(cluster.id, expected.name.clone(), revision);
    assert_conflict(store.apply(single(detach(Revision::FIRST))).await, "plugin ");
    apply(&store, detach(expected.revision)).await;
    assert_eq!(store.world().await.unwrap().attachments, []);
}

/// Nodes need the module whenever they start.
pub async fn an_attached_plugin_cannot_be_deleted(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    let change = single(add(&plugin(1)))
        .with(add(&plugin(2)))
        .with(Write::PutAttachment(attachment(&cluster, &plugin(1)), Expect::Absent));
    apply(&store, change).await;
    let delete = |number| store.apply(single(Write::DeletePlugin(plugin(number).id)));
    assert_in_use(delete(1).await, "plugin plg_");
    delete(2).await.unwrap();
    assert_conflict(delete(2).await, "plugin plg_");
    assert_eq!(
        store.module(plugin(2).id).await.unwrap(),
        None,
        "the module is deleted as well"
    );
    let attach = Write::PutAttachment(attachment(&cluster, &plugin(2)), Expect::Absent);
    assert_conflict(store.apply(single(attach)).await, "plugin ");
    // Deleting a cluster detaches its plugins.
    apply(&store, Write::DeleteCluster(cluster.id, Revision::FIRST)).await;
    assert_eq!(store.world().await.unwrap().attachments, []);
    delete(1).await.unwrap();
}

/// The limit keeps the desired state of the cluster small.
pub async fn the_number_of_plugins_per_cluster_is_limited(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let cluster = apply_cluster(&store).await;
    for number in 1..=PLUGINS_OF_CLUSTER_MAX {
        let attach = Write::PutAttachment(attachment(&cluster, &plugin(number)), Expect::Absent);
        apply(&store, single(add(&plugin(number))).with(attach)).await;
    }
    let one_more = Write::PutAttachment(attachment(&cluster, &plugin(99)), Expect::Absent);
    assert_full(
        store.apply(single(add(&plugin(99))).with(one_more)).await,
        Limit::PluginsOfCluster,
    );
    let swap = Write::PutAttachment(attachment(&cluster, &plugin(1)), Expect::Revision(Revision::FIRST));
    apply(&store, swap).await;
    assert!(
        store
            .world()
            .await
            .unwrap()
            .attachments
            .is_sorted_by_key(|row| (row.cluster, row.name.clone()))
    );
}

/// The modules are deleted as well.
pub async fn deleting_a_tenant_deletes_its_plugins(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    apply_base(&store).await;
    apply(&store, add(&plugin(1))).await;
    apply(&store, Write::DeleteTenant(tenant(1).id, Revision::FIRST)).await;
    assert_eq!(store.plugins(tenant(1).id, None, &all()).await.unwrap(), []);
    assert_eq!(store.module(plugin(1).id).await.unwrap(), None);
}

/// The lines end with their cluster, and those of an unknown cluster fail nothing.
pub async fn a_cluster_keeps_its_newest_log_lines_and_apart_from_them_its_newest_faults(
    under_test: &mut impl UnderTest,
) {
    let store = under_test.store();
    apply_base(&store).await;
    let (own, unknown) = (cluster(7), cluster(8).id);
    apply(&store, Write::PutCluster(own.clone(), Expect::Absent)).await;
    let lines = |level: &str, numbers: std::ops::Range<u32>| {
        let line = |number: u32| PluginLogLine {
            id: LineId::new(number.into()),
            at: at(number.into()),
            node: node(1).id,
            plugin: plugin(1).name,
            version: plugin(1).version,
            level: level.to_owned(),
            text: format!("line {number}"),
        };
        Vec::from_iter(numbers.map(line))
    };
    let change = single(Write::AddPluginLog(unknown, lines("info", 0..1)))
        .with(Write::AddPluginLog(own.id, lines("fault", 0..FAULTS_MAX + 3)))
        .with(Write::AddPluginLog(own.id, lines("info", 1000..1005 + PRINTED_MAX)));
    apply(&store, change).await;
    let page = Page {
        rows_max: 1000,
        ..all()
    };
    let mut kept = [
        lines("fault", 3..FAULTS_MAX + 3),
        lines("info", 1005..1005 + PRINTED_MAX),
    ]
    .concat();
    kept.reverse();
    assert_eq!(store.plugin_log(own.id, &page).await.unwrap(), kept);
    assert_eq!(store.plugin_log(unknown, &page).await.unwrap(), []);
    apply(&store, Write::DeleteCluster(own.id, Revision::FIRST)).await;
    assert_eq!(store.plugin_log(own.id, &page).await.unwrap(), []);
}
