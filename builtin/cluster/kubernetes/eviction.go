package kubernetes

import (
	"strings"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Patterns for the kubelet's eviction messages. Releases before 1.27 write "which exceeds
// its request of" instead of "request is".
var (
	usageMessage    = lazyregexp.New(`Container ` + container + ` was using (\S+?), (?:request is|which exceeds its request of) (\S+?)[,. ]`)
	podUsageMessage = lazyregexp.New(`Pod \S+ was using (\S+?), request is (\S+?),`)
	shortageMessage = lazyregexp.New(`Threshold quantity: (\S+?), available: (\S+?)\. `)
)

// evictionReason returns the cause if the kubelet evicted a pod for its worker's own resource
// usage, or "" if it was evicted to make room for others. Tasks are blamed in the first
// case; otherwise a task that fills the disk would be retried forever, on one node after
// another.
func evictionReason(message string) clustermanager.Cause {
	if !exceededMemory(message) {
		return ""
	}
	if strings.Contains(message, "low on resource: memory") {
		return clustermanager.OutOfMemory
	}
	return clustermanager.Failed
}

func exceededMemory(message string) bool {
	if !strings.Contains(message, "low on resource") { // a pod, volume or container limit
		return strings.Contains(message, "exceed") &&
			(!strings.HasPrefix(message, "Container ") || strings.HasPrefix(message, "Container "+container+" "))
	}

	// A pod-level request takes precedence, as it does when the kubelet ranks pods. Unlike a
	// container's request, it is reported even if it was not exceeded.
	usage := podUsageMessage().FindStringSubmatch(message)
	workerUsage := usageMessage().FindStringSubmatch(message + " ")
	onlySidecarsExceeded := workerUsage == nil && strings.Contains(message, ". Container ")
	if usage == nil || onlySidecarsExceeded {
		usage = workerUsage
	}
	if usage == nil {
		return false // usage was below the request
	}

	used, request := quantity(usage[1]), quantity(usage[2])
	if request > 0 {
		return used > request
	}

	// Without a request, the kubelet reports any usage. Blame the worker only if the node
	// would otherwise have had enough.
	shortage := shortageMessage().FindStringSubmatch(message)
	if shortage == nil {
		return false
	}
	threshold, available := quantity(shortage[1]), quantity(shortage[2])
	return available+used >= threshold
}

// quantity parses a Kubernetes quantity. It returns 0 if text is invalid.
func quantity(text string) int64 {
	n, err := units.ParseBytes(text)
	if err != nil {
		return 0
	}
	return n
}
