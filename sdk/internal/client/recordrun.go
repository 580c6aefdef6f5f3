package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A RunningTask is a task's view of its worker. It is implemented by worker.Scope.
type RunningTask interface {
	Key() wire.Key
	Scheduler() string
	Actors() *actor.Caller
	Secede()
}

const (
	recordTimeout        = 5 * time.Minute  // for a scheduler that is paused, down or cut off
	recordAttemptTimeout = 30 * time.Second // for one attempt
)

var recordBackoff = retry.Policy{Initial: 50 * time.Millisecond, Max: 2 * time.Second}

// RecordRun stores a value about a run of a task, and returns the distinct values that all its runs have stored.
// Each run writes before it reads, so if two runs overlap, at least one sees the other.
//
// The values are metadata under the task's key, which every scheduler, including Dask's, deletes when it
// forgets the task. They are sent through the worker's connections, since a client would cost more than a short task.
func RecordRun(ctx context.Context, t RunningTask, name, value string) ([]string, error) {
	return exchangeRecords(ctx, t, name, &value)
}

// RecordedRuns returns the distinct values that [RecordRun] has stored for a task.
func RecordedRuns(ctx context.Context, t RunningTask, name string) ([]string, error) {
	return exchangeRecords(ctx, t, name, nil)
}

// exchangeRecords stores value, unless it is nil, and returns all stored values.
func exchangeRecords(ctx context.Context, t RunningTask, name string, value *string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()

	for attempt := 0; ; attempt++ {
		values, err := recordOnce(ctx, t, name, value)
		if err == nil {
			return values, nil
		}

		_, isAnswer := errors.AsType[*wire.RemoteError](err)
		if isAnswer && !errors.Is(err, knownerrors.ErrNotHandled) { // an operator can block the operations
			warnings.Print(fmt.Sprintf("gdask: warning: cannot check that tasks repeat their results, because %v", err))
			return nil, nil
		}

		t.Secede() // a task with a slot would postpone the worker's death timeout
		if recordBackoff.Wait(ctx, attempt) != nil {
			return nil, fmt.Errorf("%w: %w", knownerrors.ErrSchedulerLost, err)
		}
	}
}

func recordOnce(ctx context.Context, t RunningTask, name string, value *string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, recordAttemptTimeout)
	defer cancel()

	scheduler := t.Scheduler()
	call := func(op string, fields ...any) (wire.Opaque, error) {
		request, err := wire.NewRequest(op, fields...)
		if err != nil {
			return wire.Opaque{}, err
		}

		response, err := t.Actors().Pool.CallRaw(ctx, scheduler, request)
		if err != nil {
			return response, err
		}
		return encodeReference(response)
	}

	key := t.Key().String()
	if value != nil {
		id := fmt.Sprintf("%.8x", sha256.Sum256([]byte(*value)))
		if _, err := call("set_metadata", "keys", []string{key, name, id}, "value", *value); err != nil {
			return nil, err
		}
	}

	// The default covers a task that was forgotten between the requests.
	response, err := call("get_metadata", "keys", []string{key, name}, "default", nil)
	if err != nil {
		return nil, err
	}

	decoded, err := task.DecodeValue(response, reflect.TypeFor[map[string]string]())
	byID, _ := decoded.(map[string]string)
	return slices.Collect(maps.Values(byID)), err
}
