package status

// Types of events about the decisions of admission plugins. A repeated decision is recorded once a minute.
const (
	AdmissionRejected EventType = "admission-rejected" // by a plugin, or because it failed
	AdmissionChanged  EventType = "admission-changed"  // a plugin changed the settings of tasks
	AdmissionSkipped  EventType = "admission-skipped"  // a plugin failed, and the operator has chosen to accept requests then
)
