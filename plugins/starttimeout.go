package plugins

import (
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/worker"
)

// WorkerStartTimeout returns the time that the settings allow for the start of a worker with a
// list of classes, which are set up one after another. It only ever extends a default limit.
func (s *Settings) WorkerStartTimeout(list string) (total time.Duration) {
	for _, name := range SplitClasses(list) {
		own := s.Classes[name].StartTimeout
		total += max(own, s.Classes[StartTimeoutOwner(name)].StartTimeout)
	}
	return total
}

// joinTimeoutOf returns [joinTimeout], or the start timeout of the classes if that is longer.
func (c *WorkerClasses) joinTimeoutOf(list classList) time.Duration {
	return max(joinTimeout, c.settings.WorkerStartTimeout(list.combinedEntry().Name))
}

// StartTimeoutOwner returns the name under which a class's start timeout is configured. The
// dotted name of a Python class cannot be part of a key, so it uses the python class's timeout.
func StartTimeoutOwner(class string) string {
	if catalog.IsDotted(class) {
		return worker.Python
	}
	return class
}
