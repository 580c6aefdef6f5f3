package requests

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/hook"
)

// operations lists the operations that peers may request. Removing one needs a new protocol version.
const operations = `
adapt adaptive_target add_keys amm_handler benchmark_hardware broadcast call_stack
check_idle cluster_logs dump_cluster_state_to_url dump_state echo errors event_clear event_is_set
event_set event_wait events explain gather get_cluster_state get_error_cause get_logs
get_metadata get_runspec get_story get_task_prefix_states get_task_status get_task_stream
get_task_stream_index has_what heartbeat_worker history identity job_logs log_event logs
managed_workers memory_sampler_start memory_sampler_stop missing_workers multi_lock_acquire
multi_lock_release nbytes ncores ncores_running performance_report pools processing profile
program_find program_offer program_read program_remove program_upload programs proxy
publish_delete publish_get publish_list publish_put publish_wait_flush queue_create
queue_get queue_put queue_qsize rebalance register_nanny register_nanny_plugin
register_scheduler_plugin register_worker_plugin replicate restart restart_workers
retire_workers retry run_function runtimes scale scatter semaphore_acquire semaphore_close
semaphore_refresh_leases semaphore_register semaphore_release semaphore_value set_metadata
set_resources set_restrictions shuffle_barrier shuffle_get shuffle_get_or_create
shuffle_restrict_task start_task_metadata status stop_task_metadata terminate unregister
unregister_nanny_plugin unregister_scheduler_plugin unregister_worker_plugin update_data
variable_get variable_set versions who_has worker_exited worker_logs worker_runtime workers_to_close
`

func TestHandlers_Complete(t *testing.T) {
	served := runRequests(t).handlers
	for op := range strings.FieldsSeq(operations) {
		if served[op] == nil {
			t.Errorf("nobody answers %s", op)
		}
	}
}

func TestHandlers_Blockable(t *testing.T) {
	for op := range runRequests(t).handlers {
		if err := hook.CheckBlocked("Scheduler", []string{op}); err != nil {
			t.Errorf("add it to the list of package hook: %v", err)
		}
	}
}

// addNothing lists the operations that admission plugins are not asked about, and those whose handlers ask themselves.
const addNothing = `
accepted_work adapt adaptive_target add_keys amm_handler await_workers batch_cancel batch_cancel_tasks batch_definition batch_delete
batch_live_output batch_read_output batch_retry batch_start_group batch_submit batch_tasks
batch_write_output batches benchmark_hardware call_stack change_environment check_idle cluster_logs
coordination_abandon coordination_confirm coordination_epoch dump_cluster_state_to_url dump_state echo errors
event_clear event_is_set event_set event_wait events explain gather gdask_link_healed get_cluster_state get_error_cause
get_logs get_metadata get_runspec get_story get_task_prefix_states get_task_status get_task_stream
get_task_stream_index has_what heartbeat_worker history identity interrupt job_logs log_event logs managed_workers
memory_sampler_start memory_sampler_stop missing_workers multi_lock_acquire multi_lock_claim multi_lock_release nbytes
ncores ncores_running performance_report pools processing profile program_find program_have program_read program_remove
program_upload programs publish_delete publish_get publish_list publish_put publish_wait_flush queue_create queue_get
queue_put queue_qsize rebalance register_nanny replicate restart restart_workers retry runtimes scale semaphore_acquire
semaphore_claim semaphore_close semaphore_refresh_leases semaphore_register semaphore_release semaphore_value
set_metadata set_resources shuffle_barrier shuffle_get shuffle_get_or_create shuffle_restrict_task start_task_metadata
status stop_task_metadata terminate unregister unregister_nanny_plugin unregister_scheduler_plugin
unregister_worker_plugin uploads uploads_remove variable_get variable_set versions who_has worker_exited worker_logs
worker_runtime configuration reload check_split task_modules
`

func TestAdmission_CoversEveryOperation(t *testing.T) {
	for op := range runRequests(t).handlers {
		if isListed := slices.Contains(strings.Fields(addNothing), op); isListed == (admissionKinds[op] != "") {
			t.Errorf("add %s to admissionKinds if it can add work or code, and otherwise to addNothing", op)
		}
	}
}

// fromWorkers lists the operations that only workers and their supervisors request.
const fromWorkers = `
add_keys batch_write_output check_split gdask_link_healed heartbeat_worker missing_workers program_have register_nanny shuffle_barrier
shuffle_get shuffle_get_or_create shuffle_restrict_task task_modules unregister worker_exited worker_runtime
`

func TestHandlers_HaveClientRules(t *testing.T) {
	const path = "sdk/internal/client/testdata/operations.json"
	data, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}

	var table struct{ Operations map[string]any }
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}

	for op := range runRequests(t).handlers {
		if isListed := slices.Contains(strings.Fields(fromWorkers), op); isListed == (table.Operations[op] != nil) {
			t.Errorf("add %s to %s if clients request it, and otherwise to fromWorkers", op, path)
		}
		delete(table.Operations, op)
	}
	for op := range table.Operations {
		t.Errorf("%s lists %s, which has no handler", path, op)
	}
}

func TestHandlers_Unique(t *testing.T) {
	h := func(*request.Call) (any, error) { return nil, nil }
	joined, err := request.Join(request.Handlers{"a": h}, request.Handlers{"b": h})
	if got := slices.Sorted(maps.Keys(joined)); err != nil || !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := request.Join(request.Handlers{"a": h}, request.Handlers{"a": h}); err == nil ||
		!strings.Contains(err.Error(), "duplicate handler for operation a") {
		t.Errorf("two handlers for one operation: %v", err)
	}
}
