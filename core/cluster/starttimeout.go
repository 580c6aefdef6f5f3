package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/plugins"
)

// WithStartTimeout returns a context that limits the start of the cluster's workers to least,
// or to the start timeout of their classes if that is longer. Its cause names the setting.
func (o LocalOptions) WithStartTimeout(ctx context.Context, least time.Duration) (context.Context, context.CancelFunc) {
	pools, _ := o.pools() // the start reports invalid pools
	limit := least
	var classes []string
	for _, p := range pools {
		limit = max(limit, o.Plugins.WorkerStartTimeout(p.WorkerClass))
		classes = append(classes, p.WorkerClass)
	}

	cause := fmt.Errorf("%w after %v%s", context.DeadlineExceeded, limit, StartTimeoutAdvice(classes...))
	return context.WithTimeoutCause(ctx, limit, cause)
}

// StartTimeoutAdvice returns the end of an error about workers that took too long to start. It
// names the keys that give their classes more time, and is "" if all of them are built in.
func StartTimeoutAdvice(lists ...string) string {
	var keys []string
	for _, name := range plugins.SplitClasses(strings.Join(lists, ",")) {
		key := "plugins.worker." + plugins.StartTimeoutOwner(name) + ".start-timeout"
		if isCustomClass(name) && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}

	if len(keys) == 0 {
		return ""
	}
	return "; if a worker class needs more time for its setup, raise " + strings.Join(keys, " or ")
}
