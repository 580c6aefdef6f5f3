package gdask

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Exports for tests in package gdask_test.

// ActorClient returns the actor's client.
func ActorClient[T any](a Actor[T]) *Client { return a.c }

// ReleaseActor releases the future that keeps the actor alive.
func ReleaseActor[T any](a Actor[T]) { a.keepAlive.Release() }

// DefineTask performs Map's per-task work without sending anything.
func DefineTask[R any](f *Function[R], c *Client, args ...any) error {
	_, err := f.taskDef(c, args, nil)
	return err
}

// RebalanceKeys rebalances arbitrary keys, including unknown ones.
func RebalanceKeys(ctx context.Context, c *Client, keys ...wire.Key) error {
	return c.client.Rebalance(ctx, keys, nil)
}

// DeclarationError returns the error that [Main] would report for a function rejected by [Func].
func DeclarationError[R any](name string, fn any) error {
	return RegistrationError(func() { Func[R](name, fn) })
}

// RegistrationError returns the error that [Main] would report if register ran during
// package initialization.
func RegistrationError(register func()) error {
	before := registrationErrors.errs
	defer func() {
		registrationErrors.errs = before
		mainStarted.Store(true)
	}()

	registrationErrors.errs = nil
	mainStarted.Store(false)
	register()
	return CheckFunctions()
}

// RegisterNow calls register after the program has started. It returns and clears the
// error that the next client would report.
func RegisterNow(register func()) error {
	before := registrationErrors.errs
	defer func() { registrationErrors.errs = before }()
	register()
	_, err := NewClient(context.Background(), "tcp://127.0.0.1:1", ClientOptions{Timeout: time.Millisecond})
	return err
}

// ForgetWarnings makes clients warn about mismatched future types again.
func ForgetWarnings() { warnedMismatches.Clear() }

// KeepFirstChoice returns the hash that the first run of the calling task passed.
func KeepFirstChoice(ctx context.Context, hash uint64) (uint64, error) {
	kept, err := keepFirstChoice(ctx, frequentKeys{Hashes: []uint64{hash}})
	return kept.Hashes[0], err
}
