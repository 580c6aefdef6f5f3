package clustermanager

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// Notifier implements [Watcher] for managers that know when their jobs change. Embed it
// and call Notify. The zero value is ready to use.
type Notifier struct{ updates wait.Notifier }

// Notify signals all watchers that the job list has changed.
func (n *Notifier) Notify() { n.updates.Notify() }

// Watch implements [Watcher].
func (n *Notifier) Watch(ctx context.Context, changed func()) error {
	for {
		next := n.updates.Next()
		changed()
		select {
		case <-next:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
