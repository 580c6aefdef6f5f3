package client

import "strings"

// A rule says how a request is ordered with the client's stream, and what happens if its connection breaks.
// The zero rule applies to unknown operations.
type rule struct {
	follows barrier // awaited before each attempt
	repeat  repetition
	reports bool // the futures must reflect the request when it returns
}

// A repetition says when a request that the scheduler may have handled is sent again. One that it
// certainly did not handle is sent again in the next session regardless.
type repetition uint8

const (
	repeatNever repetition = iota
	repeatAfterReconnect
	repeatAlways
)

// operations has the rule of each request. It equals testdata/operations.json, as the Python client's table does.
// Coordination requests are repeated regardless if the scheduler recognizes repeats; see exactlyonce.go.
var operations = rulesByName([]operationGroup{
	// These change futures.
	{rule{follows: wholeStream, repeat: repeatAlways, reports: true}, "retry scatter update_data"},
	{rule{follows: wholeStream, repeat: repeatAfterReconnect, reports: true}, "restart"},
	{rule{follows: wholeStream, repeat: repeatNever, reports: true}, "interrupt"},

	// A dataset refers to submitted tasks.
	{rule{follows: wholeStream, repeat: repeatAlways}, "publish_delete publish_put"},

	// These only read.
	{rule{follows: withdrawals, repeat: repeatAlways}, `
		accepted_work adaptive_target await_workers batch_definition batch_live_output batch_read_output batch_tasks
		batches call_stack check_idle cluster_logs configuration dump_state echo errors event_is_set event_wait events
		explain gather get_cluster_state get_error_cause get_logs get_metadata get_runspec get_story
		get_task_prefix_states get_task_status get_task_stream get_task_stream_index has_what history job_logs logs
		nbytes ncores ncores_running performance_report pools processing profile programs publish_get publish_list
		publish_wait_flush queue_qsize runtimes semaphore_value status uploads variable_get versions who_has worker_logs`},

	// These leave the same state if they are handled twice.
	{rule{follows: withdrawals, repeat: repeatAlways}, `
		adapt amm_handler batch_cancel batch_cancel_tasks batch_delete batch_retry batch_start_group batch_submit
		change_environment dump_cluster_state_to_url event_clear event_set managed_workers multi_lock_release
		program_remove rebalance register_nanny_plugin register_scheduler_plugin register_worker_plugin reload replicate
		scale semaphore_close semaphore_release set_metadata set_resources set_restrictions start_task_metadata
		terminate unregister_nanny_plugin unregister_scheduler_plugin unregister_worker_plugin uploads_enable
		uploads_remove variable_set`},

	// The same scheduler would restart the workers twice.
	{rule{follows: withdrawals, repeat: repeatAfterReconnect}, "restart_workers"},

	// These can run user code, or add or remove something each time.
	{rule{follows: withdrawals, repeat: repeatNever}, `
		benchmark_hardware broadcast log_event memory_sampler_start memory_sampler_stop proxy queue_create queue_get
		queue_put retire_workers run_function stop_task_metadata workers_to_close`},

	// A backlog on the stream must not delay connecting, the programs that tasks wait for, or keeping a lock or item.
	{rule{follows: noBarrier, repeat: repeatAlways}, `
		coordination_abandon coordination_confirm coordination_epoch identity multi_lock_acquire multi_lock_claim
		program_find program_offer program_read program_upload semaphore_acquire semaphore_claim
		semaphore_refresh_leases semaphore_register`},
})

type operationGroup struct {
	rule  rule
	names string
}

func rulesByName(groups []operationGroup) map[string]rule {
	rules := map[string]rule{}
	for _, g := range groups {
		for name := range strings.FieldsSeq(g.names) {
			rules[name] = g.rule
		}
	}
	return rules
}
