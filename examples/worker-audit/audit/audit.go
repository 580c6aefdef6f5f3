// Package audit is a worker class that appends one line of JSON to a file for each task that
// finishes. It only observes, so it adds little to the cost of a task.
//
//	worker-class: [audit, gpu]
//	plugins:
//	  worker:
//	    audit:
//	      config: {path: /var/log/gdask/audit.jsonl}
//
// The workers of one host can share the file. Appending is not atomic on NFS, so use a local
// disk if there are several hosts.
package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "audit".
var Class = worker.New("audit", build, worker.Version("0.1.0"), worker.NoExecute())

// audit holds the configuration and state of one worker.
type audit struct {
	worker.Passthrough

	Path string `json:"path" default:"audit.jsonl" doc:"file to append to, relative to the worker's working directory"`

	worker string
	file   *os.File
}

// A record is one line of the file.
type record struct {
	Time    time.Time `json:"time"`
	Worker  string    `json:"worker,omitempty"`
	Key     string    `json:"key"`
	Runtime string    `json:"runtime"`
	Client  string    `json:"client,omitempty"`
	Batch   batch     `json:"batch,omitzero"`
	Attempt int       `json:"attempt"`
	Seconds float64   `json:"duration_seconds"`
	Error   string    `json:"error,omitempty"`
}

type batch struct {
	Number int64  `json:"number"`
	Name   string `json:"name,omitempty"`
	Index  int    `json:"index"`
}

func build(a *audit) (worker.Executor, error) {
	if a.Path == "" {
		return nil, sdk.FieldErrorf("path", "must name a file")
	}
	return a, nil
}

// Setup keeps a worker that cannot write the file from joining the cluster.
func (a *audit) Setup(ctx context.Context) (err error) {
	a.worker = worker.InfoFrom(ctx).Name

	a.file, err = os.OpenFile(a.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("%w; set plugins.worker.audit.config.path to a writable file", err)
	}
	return nil
}

// Observe records a task. An error fails the task, so no result goes unrecorded.
func (a *audit) Observe(o worker.Outcome) error {
	r := record{
		Time:    time.Now().UTC(),
		Worker:  a.worker,
		Key:     o.Key.String(),
		Runtime: o.Runtime,
		Client:  o.Client,
		Batch:   batch(o.Batch),
		Attempt: o.Attempt,
		Seconds: o.Duration.Seconds(),
	}
	if o.Err != nil {
		r.Error = o.Err.Error()
	}

	// Encode writes once, so the lines of several workers do not interleave.
	if err := json.NewEncoder(a.file).Encode(r); err != nil {
		return fmt.Errorf("cannot record task %s in the audit log: %w", o.Key, err)
	}
	return nil
}

// Teardown closes the file.
func (a *audit) Teardown(context.Context) error { return a.file.Close() }
