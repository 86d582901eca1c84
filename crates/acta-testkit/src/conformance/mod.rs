//! The conformance suite, with one function per rule.

pub mod administering;
pub mod amending;
pub mod attaching;
pub mod bounding;
pub mod changes;
pub mod claiming;
pub mod combining;
pub mod controls;
pub mod delivering;
pub mod depending;
pub mod edges;
pub mod ending;
pub mod erasing;
pub mod extending;
pub mod inbox;
pub mod input;
pub mod journaling;
pub mod keys;
pub mod leases;
pub mod limiting;
pub mod operating;
pub mod ordering;
pub mod passing_on;
pub mod quotas;
pub mod reasons;
pub mod retaining;
pub mod scaling;
pub mod settling;
pub mod sharing;
pub mod silence;
pub mod spawning;
pub mod suspending;
pub mod timing;
pub mod waking;
pub mod watching;

/// Generates one test per rule for a provider: `conformance!(my_provider);`. Attributes before the provider apply to
/// every test.
#[macro_export]
macro_rules! conformance {
    ($(#[$attribute:meta])* $provider:path) => {
        $crate::each_rule! { [$(#[$attribute])*] $provider,
            administering: [
                a_policy_applies_to_every_new_job,
                a_deleted_queue_starts_empty_and_others_stay,
                a_log_is_bounded_and_pruned_with_its_job,
                records_are_compared_and_swapped,
                an_add_can_depend_on_a_record,
                a_page_of_records_can_skip_some,
                only_the_latest_claim_appends_to_a_log,
                concurrent_registrations_get_their_own_answers,
                every_combination_of_filters_pages_through_its_matches,
            ],
            attaching: [
                a_batch_takes_its_files_or_adds_nothing,
                an_upload_serves_one_job_of_its_queue,
                a_repeated_upload_step_changes_nothing,
                results_are_fenced_and_those_of_earlier_claims_stay,
                an_upload_that_no_job_takes_expires,
                files_go_with_a_pruned_job_and_a_deleted_queue,
            ],
            depending: [
                a_job_keeps_its_lane_position_until_its_dependencies_succeed,
                a_failure_cancels_what_follows_unless_it_runs_always,
                a_long_chain_is_cancelled_to_its_end,
                bad_dependencies_are_refused_with_their_place,
                a_reference_to_a_duplicate_stands_for_the_existing_job,
                a_waiter_can_expire_be_postponed_and_get_a_successor,
                a_restarted_job_never_lands_behind_its_waiter,
                the_holder_of_a_lane_runs_first_even_if_its_dependency_is_behind_it,
                a_dependency_is_pruned_only_when_it_is_no_longer_needed,
                a_deleted_queue_strands_no_job_of_another,
            ],
            combining: [
                a_replacement_follows_a_child_and_does_not_change_it,
                a_replaced_job_has_only_the_options_of_its_replacement,
                the_last_debounced_payload_runs_last,
                a_successor_keeps_to_the_lane_of_the_running_job,
                a_cancelled_successor_outlives_its_retention_while_its_predecessor_is_live,
                a_debounced_job_takes_the_lane_of_a_cancelled_one_only_behind_its_own_key,
                a_successor_gets_a_lane_that_no_other_job_uses,
                a_plan_can_be_sent_again_after_its_first_jobs_were_pruned,
                a_raised_retention_keeps_the_dependencies_of_a_failed_job,
                a_dependency_stays_while_a_later_job_keeps_its_waiter,
                a_parent_of_unique_children_restarts_only_with_its_steps,
                a_failed_dependency_holds_the_lane_of_its_waiter,
                a_queue_that_others_wait_for_is_deleted_only_by_force,
                a_repeated_settlement_is_acknowledged_after_the_next_claim,
            ],
            spawning: [
                a_spawn_is_fenced_and_a_replay_gets_the_same_ids,
                a_parent_wakes_once_however_its_children_end,
                a_parent_is_not_woken_while_it_is_adding_children,
                cancelling_a_parent_cancels_all_but_its_detached_children,
                a_child_cannot_wait_for_its_parent,
                a_held_lane_of_children_keeps_the_parent_waiting_until_it_is_resolved,
                generations_are_limited,
                pages_of_children_are_bounded,
                children_stay_while_their_parent_can_run_again,
            ],
            journaling: [
                the_answer_to_a_step_carries_a_cancel,
                attempts_and_back_off_count_from_the_last_saved_step,
                a_final_failure_is_not_retried_and_names_its_step,
                a_correction_must_say_what_becomes_of_the_saved_steps,
                a_restart_from_a_step_keeps_the_earlier_children,
                a_cancelled_parent_does_not_resume_without_its_children,
                the_breaker_gives_no_free_run_after_a_final_failure,
            ],
            amending: [
                a_correction_keeps_the_job_and_its_old_payload,
                a_refused_correction_changes_nothing,
                an_edit_changes_only_the_payload_of_an_unclaimed_job,
                an_unstarted_job_returns_its_units_to_a_window_once,
                a_typed_job_waits_for_a_newer_worker_for_an_hour_unless_it_is_edited,
                an_edit_moves_a_held_back_job_to_its_new_partition,
                a_corrected_job_is_limited_by_its_new_payload,
                a_handled_failure_is_not_open_and_cannot_be_restarted,
                a_search_finds_any_part_in_any_case,
                a_trend_has_retries_times_and_the_exact_backlog,
            ],
            erasing: [
                an_erased_job_leaves_only_its_key,
                a_job_that_others_wait_for_is_not_erased,
            ],
            scaling: [
                due_jobs_and_expired_leases_are_demand_unless_they_are_paused,
                a_job_that_a_claim_would_end_is_demand,
                demand_is_what_a_claim_would_take_under_limits,
                a_suspended_name_is_no_demand,
                demand_counts_the_cost_of_each_job,
                a_costly_job_hides_no_demand_of_the_tenant_whose_turn_it_is,
            ],
            controls: [
                a_timeout_bounds_the_lease_and_fails_the_attempt,
                a_timeout_comes_from_the_job_its_definition_or_its_queue,
                a_duplicate_replaces_a_job_that_has_not_started,
                a_started_job_gets_exactly_one_successor,
                a_job_of_another_name_is_followed_and_not_replaced,
                a_replaced_job_restarts_only_while_it_holds_its_lane,
                a_restart_can_keep_the_saved_steps,
                a_signal_arrives_once_for_each_key,
                a_holder_collects_a_signal_or_its_timeout,
                a_failed_job_holds_its_lane_and_runs_first_when_restarted,
                skipping_or_handling_a_failed_job_releases_its_lane,
                tenants_take_turns_by_their_weights,
                turns_respect_priorities_lanes_limits_and_pauses,
            ],
            inbox: [
                a_holder_takes_its_signals_once,
                a_holder_returns_the_signals_of_its_dropped_calls_once,
                a_take_ends_at_its_size,
            ],
            suspending: [
                a_broken_robot_is_suspended_while_the_others_work,
                a_block_of_bad_jobs_is_tried_only_once,
                the_retries_of_scattered_bad_jobs_suspend_nothing,
                retries_count_when_the_breaker_is_turned_on_during_an_outage,
                robots_that_stay_broken_do_not_keep_a_healthy_one_out,
                an_outage_suspends_the_name_and_costs_four_jobs,
                other_names_run_while_one_is_suspended,
                bad_jobs_do_not_keep_a_queue_suspended,
                the_only_job_to_try_fails_in_the_end,
                every_kind_of_claim_takes_the_same_trial,
                adjacent_bad_jobs_hardly_delay_the_others,
                bad_jobs_that_take_turns_as_trials_fail_in_the_end,
                a_suspension_outlasts_a_restart_of_its_robot,
                a_pause_binds_a_token_a_robot_and_their_processes,
                a_job_that_a_loss_would_fail_waits_for_an_idle_process,
                a_job_that_a_loss_would_fail_waits_for_the_jobs_of_other_queues,
                two_kills_do_not_make_a_worker_serial,
                a_job_that_crashes_its_worker_late_fails_alone,
                a_last_run_has_its_whole_process_to_itself,
                a_process_is_not_reserved_for_ever,
                a_job_that_has_never_failed_is_the_next_trial,
                claimed_jobs_are_held_back_by_what_would_stop_their_claim,
                an_idle_robot_gets_the_job_of_another_robots_trial,
                only_system_failures_of_different_jobs_count,
                timeouts_count_and_turning_the_breaker_off_ends_it,
                only_the_job_that_crashes_its_worker_fails,
                a_busy_robot_waits_for_a_suspect_but_not_for_ever,
                a_probation_is_as_long_as_its_own_losses_say,
                a_suspect_waits_for_a_job_that_was_claimed_after_another_suspect,
            ],
            ending: [
                a_dead_worker_that_reports_timeouts_loses_its_lease,
                an_interruption_is_free_a_number_of_times,
                a_wait_and_a_restart_reset_the_counts,
                the_ledger_delays_a_job_that_needs_another_worker,
            ],
            silence: [
                a_silent_worker_loses_its_lease_on_time_if_nothing_was_down,
                a_worker_gets_time_to_report_after_an_outage,
                the_seconds_between_outages_add_up,
                a_worker_behind_a_server_keeps_its_job_until_others_reach_one,
                a_result_may_arrive_after_an_outage_that_outlasts_the_timeout,
                a_death_ends_only_that_workers_claims,
                a_lost_worker_uses_no_attempt,
            ],
            extending: [
                attributes_stay_with_a_job,
                settings_are_compared_and_swapped_as_a_whole,
                records_are_paged,
                a_diagnosis_agrees_with_the_limits,
            ],
            retaining: [
                a_longer_retention_applies_to_finished_jobs,
                a_shorter_retention_applies_on_request,
                successes_have_their_own_retention,
                keys_have_their_own_retention,
                relays_and_schedulers_keep_their_keys,
                a_request_leaves_a_key_for_a_day,
                an_open_failure_stays_unless_a_retention_is_set,
                a_workflow_stays_with_its_open_failure,
                a_job_that_stayed_cancelled_at_a_restart_is_kept,
            ],
            bounding: [
                a_claim_stops_at_its_byte_budget,
                a_page_stops_at_its_byte_budget,
                the_oldest_ready_jobs_of_several_queues_are_read_at_once,
                every_queue_with_work_is_due,
                a_traced_claim_on_a_missing_queue_ends,
            ],
            passing_on: [
                children_inherit_metadata,
                every_kind_of_final_failure_leaves_a_notice,
                a_failure_queue_has_the_lease_timeout_and_retention_of_its_source,
            ],
            sharing: [
                two_queues_that_join_one_form_a_single_group,
                usage_outlasts_the_queues_of_a_limit,
                a_join_that_would_drop_a_window_is_refused,
                a_job_may_wait_for_the_slot_of_another_queue,
                a_dead_workers_slot_comes_back,
                queues_with_work_and_a_worker_take_turns,
                a_queue_whose_worker_has_gone_loses_its_turn,
                a_queue_that_comes_without_an_offer_does_not_rest,
                a_new_worker_does_not_rest_for_its_predecessor,
                a_refused_claim_leaves_the_other_queues_alone,
                a_busy_worker_costs_the_others_a_tenth_of_the_time,
            ],
            quotas: [
                no_span_has_more_starts_than_its_window,
                a_costly_job_waits_for_its_units,
                units_are_saved_only_for_a_job_that_is_asked_for,
                a_cost_that_never_fits_is_refused,
                queues_count_against_the_limit_that_they_share,
                a_hold_stops_one_partition_in_every_queue,
                a_full_queue_refuses_only_new_jobs,
            ],
            limiting: [
                a_rate_allows_its_burst_and_then_spaces_the_starts,
                the_empty_name_claims_the_jobs_that_have_none,
                an_uneven_interval_is_rounded_up,
                an_overall_limit_and_that_of_a_name_both_hold,
                a_new_pointer_applies_to_the_jobs_that_are_there,
                a_slot_held_under_another_name_gives_the_time_to_look_again,
                a_parked_job_keeps_its_place_around_a_large_backlog,
                turns_reach_a_tenant_behind_a_large_backlog,
                the_turn_is_kept_for_a_day,
                the_turn_is_forgotten_after_two_days,
            ],
            edges: [
                a_time_that_is_now_is_no_delay,
                a_wait_reports_its_deadline_and_only_it_times_out,
                a_cancelled_attempt_says_why_it_ended,
                a_repeated_pause_or_resume_leaves_no_trace,
                texts_and_calls_are_accepted_up_to_their_limits,
                names_in_one_batch_may_not_differ_by_case,
                a_lost_lease_names_the_stale_fence,
                a_trace_tells_other_names_from_pauses_and_is_bounded,
                a_replacement_changes_what_counts_as_the_same_payload,
                a_skipped_duplicate_reserves_no_name,
                a_finished_job_leaves_no_lane_to_its_replacement,
                the_key_of_a_signal_is_kept_for_a_day,
                a_lane_of_children_refuses_only_jobs_with_dependencies,
            ],
            reasons: [
                a_slot_held_in_a_paused_lane_is_reported_as_leased,
                a_rate_is_no_reason_when_every_job_is_paused,
                jobs_behind_expired_ones_are_not_reported_as_held,
            ],
            ordering: [
                retried_job_stays_at_the_lane_head,
                lane_has_one_active_job,
                blocked_lane_does_not_block_others,
                final_lost_lease_unblocks_the_lane,
                priority_orders_heads_and_unlaned_jobs_strictly,
                cancellation_preserves_lane_order,
                empty_claim_reports_the_earliest_due_time,
                requeued_job_keeps_its_position,
                priority_does_not_reorder_a_lane,
                suspended_head_blocks_its_lane,
                claim_takes_one_job_per_lane,
                promotion_preserves_delay_and_pause,
                lanes_are_scoped_to_a_namespace,
            ],
            leases: [
                renewed_lease_keeps_the_lane_blocked,
                one_lost_lease_is_reported_as_once,
                stale_fence_changes_nothing,
                expired_lease_is_valid_until_reclaimed,
                delayed_job_holds_no_lease,
                poison_job_fails_after_six_lost_leases,
                next_claim_reclaims_an_expired_lease,
                lease_duration_is_per_job,
                lost_leases_keep_counts_consistent,
                lease_duration_follows_precedence,
                heartbeat_extends_lease_and_reports_cancellation,
                recover_requeues_without_claiming,
                settle_resets_lost_leases,
                expiry_fails_unclaimed_jobs,
                expired_job_is_never_claimed,
                promotion_is_limited_to_a_thousand_due_jobs,
            ],
            timing: [
                claims_and_steps_keep_their_times,
                entries_that_look_alike_keep_their_times,
                each_signal_ends_one_wait_in_any_order,
            ],
            waking: [
                a_wait_for_any_signal_logs_the_one_that_came,
                a_job_waits_for_a_signal_and_its_children_at_once,
                postponing_a_sleeping_job_ends_its_sleep,
            ],
            settling: [
                job_finishes_only_once,
                empty_batches_succeed,
                a_refused_exchange_draws_no_random_value,
                failures_keep_kind_message_and_code,
                settle_is_idempotent,
                batch_settlements_are_fenced_individually,
                a_failure_is_retried_after_the_back_off_while_attempts_remain,
                business_failure_is_final_except_in_job_queues,
                wait_snooze_and_release_refund_the_attempt,
                wait_ends_on_signal_or_deadline,
                early_signals_are_buffered,
                wait_requires_a_signal_or_deadline,
                exchange_settles_and_claims_in_one_commit,
                exchange_claims_promoted_jobs_in_order,
                settling_an_unclaimed_job_is_refused,
                settle_accepts_a_robot_name_without_a_fence,
                step_keeps_its_first_result,
                start_makes_a_job_running,
                a_success_at_the_first_attempt_leaves_no_history,
                history_records_failures_and_lost_leases,
            ],
            claiming: [
                claim_leases_only_the_returned_jobs,
                name_filter_skips_other_definitions,
                claim_records_worker_and_time,
                claim_requires_the_expected_job,
                empty_claim_reports_a_reason,
                pause_stops_claims_but_not_settles,
                paused_queue_or_lane_recovers_only_cancellations,
                claim_trace_lists_considered_jobs,
                out_of_range_counts_are_rejected,
            ],
            changes: [
                enqueue_wakes_watchers,
                lane_promotion_wakes_watchers,
                stale_change_counter_returns_immediately,
                retry_resume_and_signal_wake_watchers,
                claims_and_other_queues_do_not_wake_watchers,
                a_settle_wakes_watchers_only_under_a_limit,
            ],
            operating: [
                only_success_overrides_a_cancel_request,
                claimed_job_can_be_force_cancelled,
                unclaimed_jobs_are_cancelled_immediately,
                paused_job_keeps_state_and_position,
                restart_resets_the_job_and_queues_it_last,
                restart_is_refused_while_another_live_job_has_the_key,
                pause_reports_time_actor_and_reason,
                restart_does_not_take_another_jobs_key,
                definitions_and_reasons_are_bounded,
                explain_agrees_with_the_next_claim,
                postpone_keeps_the_position,
                reprioritise_requires_a_plain_namespace,
                skip_requires_a_lane_head,
                explain_names_the_blocker,
                every_final_state_is_pruned_after_its_retention,
                batch_settled_jobs_keep_individual_retention,
                pagination_returns_each_job_once,
            ],
            watching: [
                worker_is_listed_until_it_deregisters,
                silent_worker_is_lost_until_it_reports,
                workers_are_pruned_after_a_day,
                job_heartbeats_update_the_worker,
                throughput_is_counted_per_minute,
                exchange_counts_settles_and_claims,
                throughput_is_kept_for_a_day,
                overview_filters_by_queue,
            ],
            keys: [
                duplicate_returns_the_existing_job,
                batch_deduplicates_like_single_enqueues,
                duplicate_does_not_register_its_name,
                key_expires_with_the_tombstone,
                while_live_key_is_released_on_finish,
                keys_are_scoped_to_a_namespace,
            ],
            delivering: [
                deliveries_preserve_order,
                delivery_is_idempotent,
                delivery_key_expires_with_the_tombstone,
                cancelled_job_still_counts_as_delivered,
                deliveries_in_a_batch_are_deduplicated_individually,
                delivered_job_keeps_its_dedup_key,
                closed_delivery_creates_no_job,
                invalid_delivery_fails_the_batch,
                request_is_added_once,
                request_with_a_timed_key_is_added_once,
                empty_request_with_a_timed_key_withdraws_a_later_try,
                refused_request_leaves_its_key_free,
                newest_job_is_found_by_its_key,
                keys_are_listed_in_order,
            ],
            input: [
                payloads_are_preserved_byte_for_byte,
                labels_are_literal,
                traceparent_is_stored_with_the_job,
                names_that_differ_by_case_are_refused,
                timestamps_have_millisecond_precision,
                invalid_job_fails_the_batch,
                fifo_queues_reject_priorities,
                item_lists_contract_fields_first,
                definition_supplies_defaults,
            ],
        }
    };
}

/// Generates one module per topic and one test per rule.
#[doc(hidden)]
#[macro_export]
macro_rules! each_rule {
    (@test [$(#[$attribute:meta])*] $provider:path, $theme:ident, $rule:ident) => {
        #[test]
        $(#[$attribute])*
        fn $rule() {
            let fixture = $crate::Fixture::open($provider);
            $crate::block_on($crate::conformance::$theme::$rule(fixture));
        }
    };
    ($attributes:tt $provider:path, $($theme:ident: [$($rule:ident,)*],)*) => {
        $(mod $theme {
            $($crate::each_rule!(@test $attributes $provider, $theme, $rule);)*
        })*
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_rule_is_listed() {
        let list = include_str!("mod.rs");
        let themes = [
            include_str!("attaching.rs"),
            include_str!("bounding.rs"),
            include_str!("changes.rs"),
            include_str!("claiming.rs"),
            include_str!("combining.rs"),
            include_str!("amending.rs"),
            include_str!("controls.rs"),
            include_str!("erasing.rs"),
            include_str!("scaling.rs"),
            include_str!("depending.rs"),
            include_str!("spawning.rs"),
            include_str!("extending.rs"),
            include_str!("input.rs"),
            include_str!("journaling.rs"),
            include_str!("keys.rs"),
            include_str!("edges.rs"),
            include_str!("limiting.rs"),
            include_str!("passing_on.rs"),
            include_str!("quotas.rs"),
            include_str!("sharing.rs"),
            include_str!("leases.rs"),
            include_str!("operating.rs"),
            include_str!("ordering.rs"),
            include_str!("administering.rs"),
            include_str!("delivering.rs"),
            include_str!("reasons.rs"),
            include_str!("retaining.rs"),
            include_str!("settling.rs"),
            include_str!("waking.rs"),
            include_str!("ending.rs"),
            include_str!("suspending.rs"),
            include_str!("timing.rs"),
            include_str!("watching.rs"),
        ];
        for theme in themes {
            for rule in theme.lines().filter_map(|line| line.strip_prefix("pub async fn ")) {
                let name = rule.split('(').next().unwrap_or(rule);
                assert!(list.contains(&format!("{name},\n")), "{name} is not in the list");
            }
        }
    }
}
