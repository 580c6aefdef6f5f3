package suite

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// ProgramHost tests a program as a program host, the role in which a worker starts it. It
// covers connections, runs, values and shutdown. See package programhost for the
// contract.
//
// Most cases call the suite's functions, and are skipped if the program does not define
// them; see [Functions].
func ProgramHost[S T[S]](t S, p Program) {
	complete := hasFunctions(t, p)
	runRules(t, p, slices.DeleteFunc(slices.Clone(programRules), func(r rule) bool { return r.functions && !complete }))
	if !complete {
		t.Logf("the program does not have the functions whose names begin with %q: most cases were left out; see ProgramHost in package sdk/conformance", strings.TrimSuffix(echoName, "echo"))
	}
}

// ProgramHostNames returns the names of ProgramHost's cases, in order.
func ProgramHostNames() []string {
	var names []string
	for _, r := range programRules {
		names = append(names, r.name)
	}
	return names
}

// hasFunctions reports whether a program defines the suite's functions. It ignores
// errors, which the cases themselves will report.
func hasFunctions(t reporter, p Program) bool {
	has := false
	probe := rule{measures: true, check: with((*env).startProgram, func(_ context.Context, _ *env, p *startedProgram) error {
		has = p.has(echoName)
		return nil
	})}
	_ = probe.run(quiet{t}, p, &progress{})
	return has
}

// quiet is a reporter that discards all output.
type quiet struct{ reporter }

func (quiet) Errorf(string, ...any) {}
func (quiet) Logf(string, ...any)   {}

// programRules check a program in the role of a program host.
var programRules = []rule{
	{name: "host/hello", check: with((*env).startProgram, checkHello),
		why:    "the program connects to the worker's socket and says which contract it speaks, its language and its functions",
		remedy: "begin main with gdask.Main or cluster.Main; in other languages see package programhost"},
	{name: "host/more-connections", check: with((*env).startProgram, checkMoreConnections),
		why:    "the program opens further work connections when the worker asks for them",
		remedy: "open as many as the field connect says, each with a hello of its own"},
	{name: "host/unknown-function", check: with((*env).startProgram, checkUnknownFunction),
		why:    "a call of a function that the program does not have fails with an error that names it, and the program lives on",
		remedy: "answer with the outcome failed"},
	{name: "host/unknown-fields", check: with((*env).startProgram, checkUnknownFields),
		why:    "fields that the program does not know are ignored, because newer workers send them",
		remedy: "skip unknown fields of messages"},
	{name: "host/unknown-request", check: with((*env).startProgram, checkUnknownRequest),
		why:    "a request for an unknown operation is answered with an error",
		remedy: "answer each request that has an id"},
	{name: "host/stop", check: with((*env).startProgram, checkStop),
		why:    "the program ends with exit code 0 when the worker stops it",
		remedy: "end the process when stop comes"},
	{name: "host/worker-gone", check: with((*env).startProgram, checkWorkerGone),
		why:    "the program ends when its worker is gone: nobody else would end it",
		remedy: "end the process when the control connection ends"},
	{name: "host/environment", functions: true, check: with((*env).startProgram, checkEnvironment),
		why:    "functions do not see the variables that mark a program host, else the programs that they start would be hosts, too",
		remedy: "remove " + programhost.SocketEnv + " and " + programhost.TokenEnv + " from the environment before functions run"},
	{name: "host/runs", functions: true, check: with((*env).startProgram, checkRuns),
		why:    "each run of a message is answered once, with its value, type, size and times",
		remedy: "send a result for each run"},
	{name: "host/error", functions: true, check: with((*env).startProgram, checkErrors),
		why:    "a function that fails has the outcome failed with the text of its error; the program lives on",
		remedy: "catch what functions throw"},
	{name: "host/long-run", functions: true, check: with((*env).startProgram, checkLongRun),
		why:    "when a run takes long, the results before it are sent, and the runs behind it are given back, so that other slots can do them",
		remedy: "a short time after the first run has begun, send the results that are ready, and not-begun for the rest"},
	{name: "host/cancel", functions: true, check: with((*env).startProgram, checkCancelledRun),
		why:    "a cancelled run ends soon, also when the message with the run comes later; the next run works",
		remedy: "tell the function that it is cancelled, and remember cancelled runs that have not arrived"},
	{name: "host/timeout", functions: true, check: with((*env).startProgram, checkTimeout),
		why:    "a run with a timeout is cancelled when that has passed",
		remedy: "start a timer with the function"},
	{name: "host/inputs", functions: true, check: with((*env).startProgram, checkInputs),
		why:    "an input that came with a handle is kept, and later runs name the handle alone",
		remedy: "keep such values until their handles are released"},
	{name: "host/large", functions: true, check: with((*env).startProgram, checkLargeValue),
		why:    "a large result stays in the program under the id of its run: later runs and get find it there, until it is released",
		remedy: "set kept, keep the value, and encode it when get asks for it"},
	{name: "host/shared-memory", functions: true, check: with((*env).startSharingProgram, checkSharedMemory),
		why:    "a program whose hello has shared_memory finds large inputs in the files that come with messages, and its results arrive, sent or in files",
		remedy: "receive files with recvmsg, and map them; or leave shared_memory out of hello"},
	{name: "host/stop-while-running", functions: true, check: with((*env).startProgram, checkStopWhileRunning),
		why:    "the program ends although a function runs",
		remedy: "cancel what runs when stop comes, and end the process when the patience of stop has passed"},
	{name: "host/worker-gone-while-running", functions: true, check: with((*env).startProgram, checkWorkerGoneWhileRunning),
		why:    "the program ends when its worker is gone, although a function runs",
		remedy: "cancel what runs when the control connection ends, and end the process a few seconds later"},
	{name: "host/bench", functions: true, measures: true, check: with((*env).startProgram, benchProgram)},
}

func checkHello(_ context.Context, _ *env, p *startedProgram) error {
	h := p.hello
	var errs []error
	if h.Version < programhost.OldestVersion || h.OldestVersion > programhost.Version || h.OldestVersion < 1 {
		errs = append(errs, fmt.Errorf("it speaks versions %d to %d of the contract, the suite %d to %d", h.OldestVersion, h.Version, programhost.OldestVersion, programhost.Version))
	}
	if h.Language == "" {
		errs = append(errs, errors.New("hello has no language"))
	}
	if h.Pid <= 0 {
		errs = append(errs, errors.New("hello has no pid"))
	}
	for i, f := range h.Functions {
		if f.Name == "" {
			errs = append(errs, fmt.Errorf("function %d has no name", i+1))
		}
	}
	return errors.Join(errs...)
}

func checkMoreConnections(ctx context.Context, _ *env, p *startedProgram) error {
	if err := p.control.send(&programhost.ToHost{Connect: 2}); err != nil {
		return err
	}
	for range 2 {
		c, err := p.nextConnection(ctx, programhost.WorkConnection)
		if err != nil {
			return err
		}
		p.work = c
		if err := checkUnknownFunction(ctx, nil, p); err != nil {
			return fmt.Errorf("on a further connection: %w", err)
		}
	}
	return nil
}

const unknownFunction = "gdask.conformance.no_such_function"

func checkUnknownFunction(ctx context.Context, _ *env, p *startedProgram) error {
	call, err := (&task.Call{Name: unknownFunction}).Encode()
	if err != nil {
		return err
	}
	for range 2 {
		p.lastID++
		run := programhost.Run{ID: p.lastID, Key: wire.StrKey("unknown"), Call: call}
		if err := p.send(run); err != nil {
			return err
		}
		r, err := p.result(ctx, run)
		if err != nil {
			return err
		}
		if err := wantFailure(r, unknownFunction); err != nil {
			return err
		}
	}
	return nil
}

func wantFailure(r programhost.Result, text string) error {
	switch {
	case r.Outcome != programhost.Failed:
		return fmt.Errorf("the run has the outcome %q, want %q", r.Outcome, programhost.Failed)
	case r.Failure == nil:
		return errors.New("the result has no failure")
	case !strings.Contains(r.Failure.Text, text):
		return fmt.Errorf("the error is %q, which does not say %q", shorten(r.Failure.Text), text)
	}
	return nil
}

// checkUnknownFields sends a request with fields that no contract version defines.
func checkUnknownFields(ctx context.Context, _ *env, p *startedProgram) error {
	request, err := wire.OpaqueOf(map[string]any{"id": 7, "op": "gdask_conformance_unknown", "later": []any{1, "two"}})
	if err != nil {
		return err
	}
	raw := msgp.AppendMapHeader(nil, 3)
	raw = msgp.AppendInt(msgp.AppendString(raw, "new_number"), 1)
	raw = append(msgp.AppendString(raw, "request"), request.Raw...)
	raw = msgp.AppendMapHeader(msgp.AppendString(raw, "new_map"), 0)
	if err := p.control.conn.SendValue(wire.Opaque{Raw: raw}); err != nil {
		return err
	}
	_, err = p.answer(ctx, 7)
	return err
}

func checkUnknownRequest(ctx context.Context, _ *env, p *startedProgram) error {
	if err := p.control.send(&programhost.ToHost{Request: &programhost.Request{ID: 8, Op: "gdask_conformance_unknown"}}); err != nil {
		return err
	}
	a, err := p.answer(ctx, 8)
	if err == nil && a.Error == "" {
		err = errors.New("the answer has no error")
	}
	return err
}

func (p *startedProgram) answer(ctx context.Context, id uint64) (*programhost.Answer, error) {
	m, err := p.control.received.find(ctx, "the answer to a request", func(m *programhost.ToWorker) bool { return m.Answer != nil && m.Answer.ID == id })
	if err != nil {
		return nil, err
	}
	return m.Answer, nil
}

func checkStop(ctx context.Context, _ *env, p *startedProgram) error {
	if err := p.control.send(&programhost.ToHost{Stop: &programhost.Stop{Patience: 1}}); err != nil {
		return err
	}
	if err := p.process.waitForExit(ctx, "end of the process after stop"); err != nil {
		return err
	}
	if !p.process.cmd.ProcessState.Success() {
		return fmt.Errorf("the process ended with %s", p.process.cmd.ProcessState)
	}
	return nil
}

func checkWorkerGone(ctx context.Context, _ *env, p *startedProgram) error {
	_ = p.control.conn.Close()
	_ = p.work.conn.Close()
	return p.process.waitForExit(ctx, "end of the process after its worker was gone")
}

func checkEnvironment(ctx context.Context, _ *env, p *startedProgram) error {
	for _, name := range []string{programhost.SocketEnv, programhost.TokenEnv} {
		got, err := callFor[string](ctx, p, envName, name)
		if err != nil {
			return err
		}
		if got != "" {
			return fmt.Errorf("a function sees %s=%s", name, got)
		}
	}
	return nil
}

// callFor runs a function and decodes its result.
func callFor[V any](ctx context.Context, p *startedProgram, function string, args ...any) (V, error) {
	var none V
	r, err := p.call(ctx, function, args...)
	if err != nil {
		return none, err
	}
	return decodeResult[V](ctx, p, r)
}

func decodeResult[V any](ctx context.Context, p *startedProgram, r programhost.Result) (V, error) {
	var none V
	o, err := p.valueOf(ctx, r)
	if err != nil {
		return none, err
	}
	v, err := task.DecodeValue(o, reflect.TypeFor[V]())
	if err != nil {
		return none, err
	}
	return v.(V), nil
}

func checkRuns(ctx context.Context, _ *env, p *startedProgram) error {
	const n = 20
	var runs []programhost.Run
	for i := range n {
		run, err := p.newRun(echoName, int64(i))
		if err != nil {
			return err
		}
		runs = append(runs, run)
	}
	began := time.Now()
	for left := runs; len(left) > 0; { // a slow program may return some runs unstarted
		if err := p.send(left...); err != nil {
			return err
		}
		var again []programhost.Run
		for _, run := range left {
			r, err := p.result(ctx, run)
			if err != nil {
				return err
			}
			if r.Outcome == programhost.NotBegun {
				p.lastID++
				run.ID = p.lastID
				again = append(again, run)
				continue
			}
			if err := checkEcho(ctx, p, r, run, began); err != nil {
				return err
			}
		}
		if len(again) == len(left) {
			return fmt.Errorf("the program gives back all %d runs, also the first", len(left))
		}
		left = again
	}
	return nil
}

func checkEcho(ctx context.Context, p *startedProgram, r programhost.Result, run programhost.Run, began time.Time) error {
	got, err := decodeResult[int64](ctx, p, r)
	switch {
	case err != nil:
		return err
	case wire.StrKey(fmt.Sprint("suite-", got+1)) != run.Key:
		return fmt.Errorf("the run %s returns %d", run.Key, got)
	case r.Type == "" || r.Nbytes <= 0:
		return fmt.Errorf("the result has the type %q and %d bytes; it needs both", r.Type, r.Nbytes)
	case r.Start < began.Add(-time.Hour).UnixNano() || r.Stop < r.Start:
		return fmt.Errorf("the run lasted from %d to %d; these are nanoseconds since 1970", r.Start, r.Stop)
	}
	return nil
}

func checkErrors(ctx context.Context, _ *env, p *startedProgram) error {
	for _, name := range []string{failName, panicName} {
		r, err := p.call(ctx, name, failText)
		if err == nil {
			err = wantFailure(r, failText)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	_, err := callFor[int64](ctx, p, echoName, int64(1))
	return err
}
