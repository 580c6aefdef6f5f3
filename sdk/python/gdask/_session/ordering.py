"""When a request to the scheduler may be sent, and when it is sent again.

Requests use other connections than the stream, so they could overtake its messages. The Go client has the
same rules, and tests compare both with sdk/internal/client/testdata/operations.json.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from gdask._session.outbox import Message


class Rule(NamedTuple):
    """How a request relates to the stream. The defaults apply to every operation that is not listed."""

    # The earlier messages that the scheduler must have saved first. Session.has_pending_withdrawals defines the default.
    follows: Literal["stream", "withdrawals", "nothing"] = "withdrawals"
    # When it is sent again although it may have been handled: after any broken connection, or only after the stream's.
    repeat: Literal["always", "reconnect", "never"] = "never"
    # Whether it changes futures, so that the client waits for the scheduler's reports before the call returns.
    reports: bool = False


_OPERATIONS = {
    Rule("stream", "reconnect", reports=True): "restart",
    Rule("stream", "never", reports=True): "interrupt",
    Rule("stream", "always"): "publish_delete publish_put",
    Rule("stream", "always", reports=True): "retry scatter update_data",
    Rule("nothing", "always"): """
        coordination_abandon coordination_confirm coordination_epoch identity multi_lock_acquire multi_lock_claim program_find
        program_offer program_read program_upload semaphore_acquire semaphore_claim semaphore_refresh_leases semaphore_register
    """,
    Rule("withdrawals", "reconnect"): "restart_workers",
    Rule("withdrawals", "always"): """
        accepted_work adapt adaptive_target amm_handler await_workers batch_cancel batch_cancel_tasks batch_definition batch_delete
        batch_live_output batch_read_output batch_retry batch_start_group batch_submit batch_tasks batches call_stack change_environment
        check_idle cluster_logs configuration dump_cluster_state_to_url dump_state echo errors event_clear event_is_set event_set
        event_wait events explain gather get_cluster_state get_error_cause get_logs get_metadata get_runspec get_story
        get_task_prefix_states get_task_status get_task_stream get_task_stream_index has_what history job_logs logs managed_workers
        multi_lock_release nbytes ncores ncores_running performance_report pools processing profile program_remove programs publish_get
        publish_list publish_wait_flush queue_qsize rebalance register_nanny_plugin register_scheduler_plugin register_worker_plugin
        reload replicate runtimes scale semaphore_close semaphore_release semaphore_value set_metadata set_resources
        set_restrictions start_task_metadata status terminate unregister_nanny_plugin unregister_scheduler_plugin unregister_worker_plugin
        uploads uploads_enable uploads_remove variable_get variable_set versions who_has worker_logs
    """,
}
RULES = {operation: rule for rule, operations in _OPERATIONS.items() for operation in operations.split()}


def rule_for(operation: str, fields: Message) -> Rule:
    """Return the rule for a request."""
    forwarded = fields.get("msg", {}) if operation == "proxy" else {}
    if "gdask_lane" in forwarded or forwarded.get("op") in ("identity", "actor_attribute"):  # a worker may get these twice
        return Rule(repeat="always")
    return RULES.get(operation, Rule())
