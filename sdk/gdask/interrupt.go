package gdask

import (
	"context"

	"github.com/gdask/gdask/sdk/wire"
)

// Interrupt cancels unfinished tasks and their dependents for all clients, and stops those that are running. Each argument
// is a future, a key or a function name, which includes the function's streams and shuffles. It returns the keys that
// matched, without waiting for their runs to end.
//
// A Python function gets an exception, and a Go function's context is cancelled. If a function still runs after
// scheduler.interrupt-grace, its worker is replaced.
func (a Admin) Interrupt(ctx context.Context, tasks ...any) ([]string, error) {
	return a.interrupt(ctx, false, tasks)
}

// InterruptCancelled is like [Admin.Interrupt], but stops only runs whose tasks were already cancelled or have timed out.
// Without arguments, it stops all of those.
func (a Admin) InterruptCancelled(ctx context.Context, tasks ...any) ([]string, error) {
	return a.interrupt(ctx, true, tasks)
}

func (a Admin) interrupt(ctx context.Context, onlyCancelled bool, tasks []any) ([]string, error) {
	keys, err := parseKeys("Interrupt", tasks)
	if err != nil {
		return nil, err
	}

	matched := []string{}
	err = a.c.callForMap(ctx, "interrupt", []any{"keys", keys, "cancelled", onlyCancelled}, func(k wire.Key, _ []byte) {
		matched = append(matched, k.String())
	})
	return matched, err
}
