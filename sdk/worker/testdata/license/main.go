// Command license is a worker class with a single token, which records what it sees.
// test_class_contract.py runs Python tasks under it.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

type license struct {
	taken chan struct{}
	log   *os.File
}

func (l *license) Setup(ctx context.Context) (err error) {
	l.taken = make(chan struct{}, 1)
	l.log, err = os.OpenFile(worker.InfoFrom(ctx).Getenv("LICENSE_LOG"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	return err
}

func (l *license) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	takes := 0
	held := false
	take := func() error {
		select {
		case l.taken <- struct{}{}:
			takes++
			held = true
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	release := func() {
		if held {
			held = false
			<-l.taken
		}
	}

	if err := take(); err != nil {
		return worker.Result{}, err
	}
	defer release()

	result, err := t.OnSecede(release, take).Run(ctx)

	record := map[string]any{"key": t.String(), "client": t.Client(), "attempt": t.Attempt(), "batch": t.Batch(), "takes": takes}
	if err != nil {
		record["error"] = fmt.Sprint(err)
	}
	if err := json.NewEncoder(l.log).Encode(record); err != nil {
		return result, err
	}
	return result, err
}

func main() {
	name := "license"
	var options []worker.ClassOption
	if strings.HasSuffix(os.Args[0], "-one-call") {
		name += "-one-call"
		options = append(options, worker.OneCallPerThread())
	}

	sdk.Serve(worker.New(name, func(*struct{}) (worker.Executor, error) { return &license{}, nil }, options...))
}
