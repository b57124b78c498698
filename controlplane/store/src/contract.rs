//! Contract suite that every implementation of [`Store`] runs: one function for each rule, one file for each area.
//! Each implementation tests by itself what a crash in the middle of a write may leave behind.
//!
//! An implementation provides an [`UnderTest`] and expands [`store_contract!`](crate::store_contract) in a test file. Each rule gets an
//! empty store.
#![allow(clippy::panic, clippy::unwrap_used, reason = "rules are tests and fail by panicking")]

use std::sync::Arc;

use crate::Store;

pub mod change;
pub mod constraint;
pub mod control_plane;
pub mod forget;
pub mod identity;
pub mod key;
pub mod list;
pub mod node;
pub mod number;
pub mod plugin;
pub mod row;
pub(crate) mod sample;
pub mod snapshot;
pub mod usage;
pub mod world;

/// Store under test.
pub trait UnderTest: Sync {
    /// Returns the store.
    fn store(&self) -> Arc<dyn Store>;

    /// Stops the store and opens it again with its data. Stores that were returned before are no longer usable.
    fn restart(&mut self) -> impl Future<Output = ()>;
}

/// Expands to one `#[test]` for each rule of the contract. Takes a function that runs a future to completion, and an expression that
/// creates a new [`UnderTest`] and is evaluated inside the future.
#[macro_export]
macro_rules! store_contract {
    ($block_on:expr, $under_test:expr $(,)?) => {
        $crate::store_contract! { @rules $block_on, $under_test,
            change::a_failed_change_has_no_effect,
            change::a_dropped_change_is_applied_completely_or_not_at_all,
            change::an_insert_over_an_existing_row_is_refused,
            change::a_write_with_an_outdated_revision_is_refused,
            change::a_change_for_another_generation_is_refused,
            change::a_change_of_desired_states_begins_one_generation,
            change::exactly_one_of_concurrent_changes_to_a_row_succeeds,
            change::the_store_counts_revisions_itself,
            change::writes_are_applied_in_order,
            constraint::deleting_a_cluster_deletes_its_shards_and_replicas,
            constraint::an_idempotency_key_is_stored_once_per_caller,
            constraint::a_row_without_its_parent_is_refused,
            constraint::a_tenant_in_use_cannot_be_deleted,
            constraint::deleting_a_tenant_deletes_its_api_keys,
            constraint::names_numbers_streams_and_ports_are_unique,
            constraint::a_replica_displaces_the_retired_one_with_its_port_or_its_row,
            constraint::a_port_that_was_given_up_is_refused_to_other_tenants,
            constraint::a_lock_has_one_unfinished_operation_at_a_time,
            control_plane::one_control_plane_leads_and_only_its_changes_are_applied,
            control_plane::recalled_states_last_as_long_as_the_recovery,
            control_plane::a_timeline_begins_above_all_numbers_of_earlier_ones,
            forget::forget_deletes_a_limited_number_of_rows,
            forget::forget_deletes_only_old_and_finished_rows,
            forget::a_tenant_keeps_a_bounded_history_and_no_key_pushes_out_the_audit_rows_of_another,
            identity::a_name_has_one_key_and_a_purpose_one_active_authority,
            identity::a_join_token_is_forgotten_after_its_end,
            list::a_list_of_one_tenant_has_no_rows_of_others,
            list::a_finished_operation_is_in_the_list_but_not_in_the_world,
            list::pages_hold_every_row_once_and_in_order,
            key::sign_ins_are_limited_deleted_once_and_forgotten,
            key::live_keys_of_a_tenant_are_counted,
            key::two_owners_cannot_revoke_each_other_at_the_same_time,
            key::only_a_valid_owner_key_of_the_platform_counts,
            key::the_last_permanent_owner_key_of_the_platform_cannot_be_revoked,
            node::changing_a_node_keeps_a_newer_lease,
            node::a_move_and_a_policy_are_stored,
            node::a_node_is_deleted_with_its_report_once_nothing_refers_to_it,
            node::a_report_replaces_the_previous_one,
            node::renewing_a_lease_keeps_the_revision,
            number::a_number_is_never_allocated_twice,
            plugin::the_number_of_plugins_per_cluster_is_limited,
            plugin::a_plugin_and_its_module_are_read_back,
            plugin::an_attached_plugin_cannot_be_deleted,
            plugin::the_number_and_size_of_plugins_per_tenant_are_limited,
            plugin::versions_and_modules_are_unique_within_a_tenant,
            plugin::an_attachment_is_read_with_its_plugin,
            plugin::deleting_a_tenant_deletes_its_plugins,
            plugin::a_cluster_keeps_its_newest_log_lines_and_apart_from_them_its_newest_faults,
            row::a_row_is_completed_by_its_id,
            row::a_revoked_key_keeps_the_time_of_its_first_revocation,
            row::every_row_is_read_back_as_it_was_written,
            row::missing_rows_are_not_found,
            row::the_port_of_a_cluster_never_changes,
            row::the_time_of_crossed_slots_is_set_without_a_new_revision,
            snapshot::a_removal_outlives_its_cluster,
            snapshot::a_failure_keeps_the_list_of_snapshots,
            snapshot::snapshots_are_deleted_with_their_cluster_and_refused_afterwards,
            snapshot::the_object_store_cannot_be_replaced,
            snapshot::a_list_of_snapshots_replaces_the_previous_one,
            usage::a_total_counts_once_however_often_it_arrives,
            usage::a_step_of_a_sweep_is_applied_once,
            usage::usage_is_added_up_by_period_and_by_owner,
            usage::usage_outlives_its_cluster_and_tenant_until_it_is_forgotten,
            world::all_data_survives_a_restart,
            world::the_world_is_consistent,
            world::the_world_is_sorted,
        }
    };
    (@rules $block_on:expr, $under_test:expr, $($area:ident::$rule:ident),* $(,)?) => {
        $(
            #[test]
            fn $rule() {
                ($block_on)(async {
                    let mut under_test = $under_test;
                    $crate::contract::$area::$rule(&mut under_test).await;
                });
            }
        )*
    };
}

#[cfg(test)]
mod tests {
    /// Finds rules that are missing in the list above and would therefore never run.
    #[test]
    fn every_rule_is_listed() {
        let areas = [
            ("change", include_str!("contract/change.rs")),
            ("constraint", include_str!("contract/constraint.rs")),
            ("control_plane", include_str!("contract/control_plane.rs")),
            ("forget", include_str!("contract/forget.rs")),
            ("identity", include_str!("contract/identity.rs")),
            ("key", include_str!("contract/key.rs")),
            ("list", include_str!("contract/list.rs")),
            ("node", include_str!("contract/node.rs")),
            ("number", include_str!("contract/number.rs")),
            ("plugin", include_str!("contract/plugin.rs")),
            ("row", include_str!("contract/row.rs")),
            ("snapshot", include_str!("contract/snapshot.rs")),
            ("usage", include_str!("contract/usage.rs")),
            ("world", include_str!("contract/world.rs")),
        ];
        let listed = include_str!("contract.rs");
        for (area, source) in areas {
            for rule in source.lines().filter_map(|line| line.strip_prefix("pub async fn ")) {
                let name = rule.split('(').next().unwrap_or(rule);
                assert!(
                    listed.contains(&format!("            {area}::{name},\n")),
                    "{area}::{name} is not listed"
                );
            }
        }
    }
}
