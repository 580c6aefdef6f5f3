package hook

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// A BlockedError is returned for an operation that is blocked by the configuration.
// Python clients see the same ValueError that Dask raises.
type BlockedError struct {
	Op   string // blocked operation
	Role string // "Scheduler", "Worker" or "Nanny"
}

// Error returns the same message as Dask.
func (e *BlockedError) Error() string {
	return fmt.Sprintf("The '%s' handler has been explicitly disallowed in %s, possibly due to security concerns.",
		e.Op, e.Role)
}

// Pickle returns the error as a pickled Python exception.
func (e *BlockedError) Pickle() []byte { return pickle.Error("ValueError", e.Error()) }

// Blocked returns a *BlockedError if op is in blocked, and nil otherwise.
func Blocked(op, role string, blocked []string) error {
	if slices.Contains(blocked, op) {
		return &BlockedError{Op: op, Role: role}
	}
	return nil
}

// operations lists the operations that each role handles, in gdask or in Dask.
var operations = map[string]string{
	"Scheduler": `
adapt adaptive_target add_keys amm_handler batch_cancel batch_live_output batch_retry batch_submit batch_tasks batches
batch_cancel_tasks batch_definition batch_delete batch_start_group batch_read_output batch_write_output
accepted_work await_workers benchmark_hardware broadcast call_stack change_environment check_idle check_split task_modules cluster_logs
connection_stream coordination_abandon coordination_confirm coordination_epoch multi_lock_claim semaphore_claim
dump_cluster_state_to_url dump_state echo event_clear event_is_set event_set event_wait
errors events explain feed gather get_cluster_state get_error_cause get_logs get_metadata get_runspec get_story
get_task_prefix_states get_task_status get_task_stream get_task_stream_index has_what heartbeat_worker history
identity interrupt job_logs log_event logs managed_workers memory_sampler_start memory_sampler_stop missing_workers multi_lock_acquire
multi_lock_release nbytes ncores ncores_running performance_report pools processing profile program_find
program_have program_offer program_read program_remove program_upload programs proxy publish_delete publish_get
publish_list publish_put publish_wait_flush queue_create queue_get queue_put queue_qsize rebalance register-client
register-worker register_nanny register_nanny_plugin register_scheduler_plugin register_worker_plugin replicate restart
restart_workers retire_workers retry run_function runtimes scale scatter semaphore_acquire semaphore_close
semaphore_refresh_leases semaphore_register semaphore_release semaphore_value set_metadata set_resources
set_restrictions shuffle_barrier shuffle_get shuffle_get_or_create shuffle_restrict_task start_task_metadata
status stop_task_metadata subscribe_worker_status terminate unregister unregister_nanny_plugin
unregister_scheduler_plugin unregister_worker_plugin update_data uploads uploads_enable uploads_remove
variable_get variable_set versions who_has
configuration reload gdask_link_healed gdask_relay worker_exited worker_logs worker_runtime workers_to_close`,
	"Worker": `
actor_attribute actor_execute benchmark_disk benchmark_memory benchmark_network call_stack connection_stream
dump_state echo free_keys gather gdask_output gdask_page get_data get_logs get_monitor_info get_story identity keys ping plugin-add
plugin-remove profile profile_metadata program_check_room program_read run run_coroutine shuffle_inputs_done shuffle_receive terminate
update_data upload_file versions`,
	"Nanny": `
close_gracefully connection_stream dump_state echo get_logs identity instantiate kill ping plugin_add
plugin_remove replace restart run terminate`,
}

// CheckBlocked returns an error if blocked names an operation that the role (Scheduler,
// Worker or Nanny) does not have. Without this check, a typo would silently allow the
// operation that it was meant to block.
func CheckBlocked(role string, blocked []string) error {
	known := strings.Fields(operations[role])
	for _, op := range blocked {
		if !slices.Contains(known, op) {
			return fmt.Errorf("cannot block %q: a %s has no such operation%s",
				op, strings.ToLower(role), textutil.DidYouMean(op, known))
		}
	}
	return nil
}
