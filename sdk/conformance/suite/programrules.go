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
	rules := slices.DeleteFunc(slices.Clone(programRules), func(r rule) bool { return r.functions && !complete })
	runRules(t, p, rules)

	if !complete {
		t.Logf("skipped most cases: the program does not define the functions with the prefix %q; see ProgramHost in package "+
			"sdk/conformance", strings.TrimSuffix(echoName, "echo"))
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
	probe := rule{
		measures: true,
		check: with((*env).startProgram, func(_ context.Context, _ *env, p *startedProgram) error {
			has = p.has(echoName)
			return nil
		}),
	}
	_ = probe.run(discardReporter{t}, p, &progress{})
	return has
}

// discardReporter is a reporter that discards all output.
type discardReporter struct{ reporter }

func (discardReporter) Errorf(string, ...any) {}
func (discardReporter) Logf(string, ...any)   {}

// programRules check a program in the role of a program host.
var programRules = []rule{
	{
		name:   "host/hello",
		check:  with((*env).startProgram, checkHello),
		reason: "the program must connect to the worker's socket and report its contract version, language and functions",
		hint:   "call gdask.Main or cluster.Main at the start of main; for other languages, see package programhost",
	},
	{
		name:   "host/more-connections",
		check:  with((*env).startProgram, checkMoreConnections),
		reason: "the program must open additional work connections when the worker requests them",
		hint:   "open the number of connections in the connect field, and send a hello on each",
	},
	{
		name:   "host/unknown-function",
		check:  with((*env).startProgram, checkUnknownFunction),
		reason: "a call to an unknown function must fail with an error that names it, and the program must keep running",
		hint:   "respond with the outcome failed",
	},
	{
		name:   "host/unknown-fields",
		check:  with((*env).startProgram, checkUnknownFields),
		reason: "unknown fields must be ignored, because newer workers may send them",
		hint:   "skip unknown fields when decoding messages",
	},
	{
		name:   "host/unknown-request",
		check:  with((*env).startProgram, checkUnknownRequest),
		reason: "a request for an unknown operation must get an error response",
		hint:   "respond to every request that has an id",
	},
	{
		name:   "host/stop",
		check:  with((*env).startProgram, checkStop),
		reason: "the program must exit with code 0 when the worker stops it",
		hint:   "exit when stop arrives",
	},
	{
		name:   "host/worker-gone",
		check:  with((*env).startProgram, checkWorkerGone),
		reason: "the program must exit when its worker is gone, since nothing else will stop it",
		hint:   "exit when the control connection closes",
	},
	{
		name:      "host/environment",
		functions: true,
		check:     with((*env).startProgram, checkEnvironment),
		reason: "functions must not see the environment variables that mark a program host, or their subprocesses " +
			"would act as hosts too",
		hint: "remove " + programhost.SocketEnv + " and " + programhost.TokenEnv + " from the environment before running functions",
	},
	{
		name:      "host/runs",
		functions: true,
		check:     with((*env).startProgram, checkRuns),
		reason:    "each run in a message must get exactly one result, with its value, type, size and times",
		hint:      "send a result for each run",
	},
	{
		name:      "host/error",
		functions: true,
		check:     with((*env).startProgram, checkErrors),
		reason: "a failing function must produce the outcome failed with its error message, and the " +
			"program must keep running",
		hint: "catch errors raised by functions",
	},
	{
		name:      "host/long-run",
		functions: true,
		check:     with((*env).startProgram, checkLongRun),
		reason: "if a run takes a long time, earlier results must be sent and later runs returned, so that other " +
			"slots can execute them",
		hint: "shortly after the first run starts, send the results that are ready, and not-begun " +
			"for the remaining runs",
	},
	{
		name:      "host/cancel",
		functions: true,
		check:     with((*env).startProgram, checkCancelledRun),
		reason: "a cancelled run must stop promptly, even if the cancellation arrives before the run, and " +
			"the next run must work",
		hint: "signal cancellation to the function, and remember cancellations of runs that have not arrived yet",
	},
	{
		name:      "host/timeout",
		functions: true,
		check:     with((*env).startProgram, checkTimeout),
		reason:    "a run must be cancelled when its timeout expires",
		hint:      "start a timer when the function starts",
	},
	{
		name:      "host/inputs",
		functions: true,
		check:     with((*env).startProgram, checkInputs),
		reason:    "an input sent with a handle must be kept, since later runs refer to it by handle only",
		hint:      "keep these values until their handles are released",
	},
	{
		name:      "host/large",
		functions: true,
		check:     with((*env).startProgram, checkLargeValue),
		reason: "a large result must stay in the program under its run id, available to later runs and to get, " +
			"until it is released",
		hint: "set kept, keep the value, and encode it when get requests it",
	},
	{
		name:      "host/shared-memory",
		functions: true,
		check:     with((*env).startSharingProgram, checkSharedMemory),
		reason: "a program that sets shared_memory in its hello must read large inputs from the files attached to " +
			"messages, and return results either inline or in files",
		hint: "receive file descriptors with recvmsg and map them, or omit shared_memory from hello",
	},
	{
		name:      "host/stop-while-running",
		functions: true,
		check:     with((*env).startProgram, checkStopWhileRunning),
		reason:    "the program must exit on stop even if a function is running",
		hint:      "cancel running functions when stop arrives, and exit once its patience has elapsed",
	},
	{
		name:      "host/worker-gone-while-running",
		functions: true,
		check:     with((*env).startProgram, checkWorkerGoneWhileRunning),
		reason:    "the program must exit when its worker is gone, even if a function is running",
		hint:      "cancel running functions when the control connection closes, and exit a few seconds later",
	},
	{name: "host/bench", functions: true, measures: true, check: with((*env).startProgram, benchProgram)},
}

func checkHello(_ context.Context, _ *env, p *startedProgram) error {
	h := p.hello
	var errs []error
	if h.Version < programhost.OldestVersion || h.OldestVersion > programhost.Version || h.OldestVersion < 1 {
		errs = append(errs, fmt.Errorf("the program supports contract versions %d to %d, but the suite supports %d to %d",
			h.OldestVersion, h.Version, programhost.OldestVersion, programhost.Version))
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
			return fmt.Errorf("on an additional connection: %w", err)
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
		return fmt.Errorf("run has outcome %q, want %q", r.Outcome, programhost.Failed)
	case r.Failure == nil:
		return errors.New("result has no failure field")
	case !strings.Contains(r.Failure.Text, text):
		return fmt.Errorf("error is %q, want it to contain %q", shorten(r.Failure.Text), text)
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

	_, err = p.readResponse(ctx, 7)
	return err
}

func checkUnknownRequest(ctx context.Context, _ *env, p *startedProgram) error {
	request := &programhost.Request{ID: 8, Op: "gdask_conformance_unknown"}
	if err := p.control.send(&programhost.ToHost{Request: request}); err != nil {
		return err
	}

	a, err := p.readResponse(ctx, 8)
	if err != nil {
		return err
	}
	if a.Error == "" {
		return errors.New("response has no error")
	}
	return nil
}

func (p *startedProgram) readResponse(ctx context.Context, id uint64) (*programhost.Answer, error) {
	m, err := p.control.received.find(ctx, "the response to a request", func(m *programhost.ToWorker) bool {
		return m.Answer != nil && m.Answer.ID == id
	})
	if err != nil {
		return nil, err
	}
	return m.Answer, nil
}

func checkStop(ctx context.Context, _ *env, p *startedProgram) error {
	if err := p.control.send(&programhost.ToHost{Stop: &programhost.Stop{Patience: 1}}); err != nil {
		return err
	}
	if err := p.process.waitForExit(ctx, "the process to exit after stop"); err != nil {
		return err
	}
	if !p.process.cmd.ProcessState.Success() {
		return fmt.Errorf("the process exited with %s", p.process.cmd.ProcessState)
	}
	return nil
}

func checkWorkerGone(ctx context.Context, _ *env, p *startedProgram) error {
	_ = p.control.conn.Close()
	_ = p.work.conn.Close()
	return p.process.waitForExit(ctx, "the process to exit after its worker disconnected")
}

func checkEnvironment(ctx context.Context, _ *env, p *startedProgram) error {
	for _, name := range []string{programhost.SocketEnv, programhost.TokenEnv} {
		got, err := callFor[string](ctx, p, envName, name)
		if err != nil {
			return err
		}
		if got != "" {
			return fmt.Errorf("a function can see %s=%s", name, got)
		}
	}
	return nil
}

// callFor runs a function and decodes its result.
func callFor[V any](ctx context.Context, p *startedProgram, function string, args ...any) (V, error) {
	var zero V
	r, err := p.call(ctx, function, args...)
	if err != nil {
		return zero, err
	}
	return decodeResult[V](ctx, p, r)
}

func decodeResult[V any](ctx context.Context, p *startedProgram, r programhost.Result) (V, error) {
	var zero V
	o, err := p.valueOf(ctx, r)
	if err != nil {
		return zero, err
	}

	v, err := task.DecodeValue(o, reflect.TypeFor[V]())
	if err != nil {
		return zero, err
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

	start := time.Now()
	for pending := runs; len(pending) > 0; { // a slow program may return some runs unstarted
		if err := p.send(pending...); err != nil {
			return err
		}

		var unstarted []programhost.Run
		for _, run := range pending {
			r, err := p.result(ctx, run)
			if err != nil {
				return err
			}

			if r.Outcome == programhost.NotBegun {
				p.lastID++
				run.ID = p.lastID
				unstarted = append(unstarted, run)
				continue
			}

			if err := checkEcho(ctx, p, r, run, start); err != nil {
				return err
			}
		}

		if len(unstarted) == len(pending) {
			return fmt.Errorf("the program returned all %d runs unstarted, including the first", len(pending))
		}
		pending = unstarted
	}

	return nil
}

func checkEcho(ctx context.Context, p *startedProgram, r programhost.Result, run programhost.Run, start time.Time) error {
	got, err := decodeResult[int64](ctx, p, r)
	switch {
	case err != nil:
		return err
	case wire.StrKey(fmt.Sprint("suite-", got+1)) != run.Key:
		return fmt.Errorf("run %s returned %d", run.Key, got)
	case r.Type == "" || r.Nbytes <= 0:
		return fmt.Errorf("result has type %q and size %d; both must be set", r.Type, r.Nbytes)
	case r.Start < start.Add(-time.Hour).UnixNano() || r.Stop < r.Start:
		return fmt.Errorf("run has start %d and stop %d, want Unix times in nanoseconds", r.Start, r.Stop)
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
