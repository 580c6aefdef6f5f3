package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// fill recursively sets every option in v to a non-zero value. Options that cannot be
// serialized stay nil.
func fill(t *testing.T, v reflect.Value) {
	t.Helper()

	if moment, ok := reflect.TypeAssert[*time.Time](v.Addr()); ok {
		*moment = time.Unix(1e9, 1).UTC()
		return
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(1<<53 + 1) // not representable as a float64
	case reflect.Float64:
		v.SetFloat(0.5)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0))
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(t, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("name"), value)
	case reflect.Interface: // a value in a plugin's configuration
		v.Set(reflect.ValueOf(json.Number("9007199254740993")))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Tag.Get("json") != "-" {
				fill(t, value)
			}
		}
	default:
		t.Fatalf("an option has the type %v; add it to this test", v.Type())
	}
}

func TestJob_ReceivesAllOptions(t *testing.T) {
	var sent jobOptions
	fill(t, reflect.ValueOf(&sent).Elem())

	pool, err := sent.pool("id", "gpu", time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	got, err := parseJobOptions(pool.Env[jobOptionsEnv])
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, sent) {
		t.Errorf("arrived as\n%+v, sent\n%+v", got, sent)
	}

	want := clustermanager.Pool{
		ID:        "id",
		Name:      "gpu",
		Command:   []string{pool.Command[0], "worker", "text"},
		Env:       pool.Env,
		Threads:   1<<53 + 1,
		Memory:    1<<53 + 1,
		TimeLimit: time.Hour,
	}
	if !reflect.DeepEqual(pool, want) {
		t.Errorf("the pool is\n%+v, want\n%+v", pool, want)
	}
}

func TestJob_RejectsOversizedOptions(t *testing.T) {
	o := jobOptions{Class: strings.Repeat("x", 128<<10)}
	if _, err := o.pool("id", "", 0); err == nil || !strings.Contains(err.Error(), "as files") {
		t.Errorf("got %v", err)
	}
}

// newStrictScheduler starts a scheduler that tolerates no worker deaths.
func newStrictScheduler(t *testing.T) *scheduler.Scheduler {
	t.Helper()

	config := state.DefaultConfig()
	config.AllowedFailures = 0

	s, err := NewScheduler(scheduler.Options{Listen: []string{"tcp://127.0.0.1:0"}, State: &config})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return s
}

// startJobs starts a scheduler and submits jobs to the subprocess manager.
func startJobs(
	t *testing.T, settings plugins.Settings, o jobOptions, jobs ...clustermanager.Job,
) (*scheduler.Scheduler, clustermanager.Manager, *testoutput.Buffer) {
	t.Helper()

	s := newStrictScheduler(t)
	printed := new(testoutput.Buffer)
	settings.Output = printed
	settings.Logger = hclog.New(&hclog.LoggerOptions{Output: printed})

	managers, err := NewClusterManagers(settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testprofile.WaitTimeout())
		defer cancel()

		if err := managers.Close(ctx); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("printed:\n%s", printed)
		}
	})

	m, err := managers.Manager(t.Context(), "subprocess")
	if err != nil {
		t.Fatal(err)
	}

	o.Worker.Scheduler = cmp.Or(o.Worker.Scheduler, s.Address())
	o.Worker.NThreads = 1

	pool, err := o.pool("pool", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Submit(t.Context(), pool, jobs); err != nil {
		t.Fatal(err)
	}

	return s, m, printed
}

// await waits until the manager reports a job list that satisfies done.
func await(t *testing.T, m clustermanager.Manager, what string, done func(jobs []clustermanager.JobStatus) bool) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	updates := make(chan struct{}, 1)
	watched := make(chan error, 1)
	go func() {
		watched <- m.(clustermanager.Watcher).Watch(ctx, func() {
			select {
			case updates <- struct{}{}:
			default:
			}
		})
	}()
	defer func() {
		cancel()
		<-watched
	}()

	for {
		jobs, err := m.List(ctx, "pool")
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		if done(jobs) {
			return
		}

		select {
		case <-updates:
		case <-ctx.Done():
			t.Fatalf("%s: the jobs are %+v", what, jobs)
		}
	}
}

// inJob returns the task's process ID and the job environment variables visible to it.
var inJob = gdask.Func[[]string]("clustertest.in-job", func(text string) []string {
	fmt.Println(text)
	return []string{strconv.Itoa(os.Getpid()), os.Getenv(jobOptionsEnv), os.Getenv(jobWorkerEnv)}
})

func TestJob_StartsWorkers(t *testing.T) {
	for run, settings := range map[string]plugins.Settings{
		"in this process": {},
		"in a process":    {Managers: map[string]plugins.ManagerSettings{"subprocess": {Run: plugins.RunProcess}}},
	} {
		for _, class := range []string{worker.Subprocess, worker.Threadpool} {
			t.Run(class+" "+run, func(t *testing.T) { testJobs(t, settings, class) })
		}
	}
}

func testJobs(t *testing.T, settings plugins.Settings, class string) {
	s, m, printed := startJobs(t, settings, jobOptions{Class: class}, newJob("1", "one"), newJob("2", "two"))
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	c, err := gdask.NewClient(ctx, s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	if err := c.WaitForWorkers(ctx, 2); err != nil {
		t.Fatal(err)
	}

	f := inJob.With(gdask.Options{Workers: []string{"one"}, AllowOtherWorkers: true}).Submit(c, "hello")
	before, err := f.Result(ctx)
	if err != nil || before[1] != "" || before[2] != "" {
		t.Errorf("a task sees %q, %v", before, err)
	}
	if err := m.Cancel(ctx, "pool", []string{"1"}, time.Minute); err != nil {
		t.Fatal(err)
	}

	await(t, m, "the end of a cancelled job", func(jobs []clustermanager.JobStatus) bool {
		return slices.ContainsFunc(jobs, func(j clustermanager.JobStatus) bool {
			return j.ID == "1" && j.State == clustermanager.Ended && j.Cause == clustermanager.Cancelled &&
				j.Reason == "exit code 0"
		})
	})

	after, err := inJob.With(gdask.Options{}).Submit(c, "hello").Result(ctx) // same task; its result must have moved
	if err != nil || after[0] != before[0] {
		t.Errorf("the result of the cancelled job was lost: %q, %v; it was %q", after, err, before)
	}

	runtime.KeepAlive(f) // keep the scheduler from releasing the result
	if !strings.Contains(printed.String(), "worker one: hello\n") {
		t.Error("what the task has printed is missing")
	}
}

// awaitWorker waits until a scheduler has a worker.
func awaitWorker(t *testing.T, address string) error {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	c, err := gdask.NewClient(ctx, address)
	if err != nil {
		return err
	}
	return errors.Join(c.WaitForWorkers(ctx, 1), c.Close())
}

func TestJob_ExitsWithScheduler(t *testing.T) {
	s, m, _ := startJobs(t, plugins.Settings{}, jobOptions{Class: worker.Subprocess}, newJob("1", "one"))
	if err := awaitWorker(t, s.Address()); err != nil {
		t.Fatal(err)
	}

	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	await(t, m, "the end of the job", func(jobs []clustermanager.JobStatus) bool {
		return jobs[0].State == clustermanager.Ended && jobs[0].Cause == clustermanager.Succeeded
	})
}

// A killed scheduler sends no notification. Nothing else stops remote jobs, so they must
// detect the loss themselves.
func TestJob_ExitsOnSchedulerLoss(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	o := jobOptions{Class: worker.Threadpool}
	o.Worker.Scheduler = "tcp://" + l.Addr().String()
	o.Worker.DeathTimeout = testprofile.Scale(10 * time.Second) // also applies at startup

	s, m, _ := startJobs(t, plugins.Settings{}, o, newJob("1", "one"))
	vanished := make(chan struct{})
	var forwarding sync.WaitGroup
	forwarding.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			forwarding.Go(func() { forward(t, c, strings.TrimPrefix(s.Address(), "tcp://"), vanished) })
		}
	})

	err = awaitWorker(t, s.Address())
	_ = l.Close()
	close(vanished)
	forwarding.Wait()

	if err != nil {
		t.Fatal(err)
	}

	await(t, m, "the end of the job", func(jobs []clustermanager.JobStatus) bool {
		return jobs[0].State == clustermanager.Ended && jobs[0].Cause == clustermanager.Failed
	})
}

// forward proxies c to an address until vanished is closed.
func forward(t *testing.T, c net.Conn, address string, vanished <-chan struct{}) {
	to, err := net.Dial("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}

	var copying sync.WaitGroup
	copying.Go(func() { _, _ = io.Copy(to, c) })
	copying.Go(func() { _, _ = io.Copy(c, to) })
	<-vanished
	_, _ = c.Close(), to.Close()
	copying.Wait()
}

// exit terminates its worker's process.
var exit = gdask.Func[int]("clustertest.exit", func(code int) int {
	fmt.Println("leaving")
	os.Exit(code)
	return 0
})

// The worker process is a child of the job, so the job knows its exit status.
func TestJob_ReportsWorkerExit(t *testing.T) {
	s, _, _ := startJobs(t, plugins.Settings{}, jobOptions{Class: worker.Subprocess}, newJob("1", "one"))
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	c, err := gdask.NewClient(ctx, s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	_, err = exit.Submit(c, 7).Result(ctx)
	killed, ok := errors.AsType[*gdask.KilledWorkerError](err)
	if !ok || len(killed.Attempts) != 1 || killed.Attempts[0].ExitCode != 7 ||
		!slices.Contains(killed.Attempts[0].LastLog, "leaving") {
		t.Errorf("got %v", err)
	}
}
