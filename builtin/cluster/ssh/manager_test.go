//go:build unix

package ssh

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestMain(m *testing.M) {
	if _, _, ok := sdk.ChildRequested(); ok {
		sdk.Serve(New())
	}
	goleak.VerifyTestMain(m)
}

func start(t *testing.T, c config) (*manager, *testoutput.Buffer) {
	t.Helper()

	m, err := newManager(&c)
	if err != nil {
		t.Fatal(err)
	}

	printed := new(testoutput.Buffer)
	m.PrintTo(printed)
	t.Cleanup(func() {
		if err := m.Close(context.Background()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("printed:\n%s", printed)
		}
	})
	return m, printed
}

// startOnHosts starts n test hosts and a manager for them.
func startOnHosts(t *testing.T, n int) (*manager, *testoutput.Buffer, *sshtest.Hosts) {
	t.Helper()
	hosts := sshtest.Start(t, n)
	m, printed := start(t, config{jobSettings: jobSettings{Hosts: hosts.Names}, ConnectOptions: optionsOf(hosts.Options)})
	return m, printed, hosts
}

// await waits until a job reaches the given state and returns its status.
func await(t *testing.T, m *manager, id string, state clustermanager.JobState) (job clustermanager.JobStatus) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	watching, stop := context.WithCancel(ctx)
	defer stop()

	_ = m.Watch(watching, func() {
		jobs, err := m.List(ctx, "p")
		if err != nil {
			t.Fatal(err)
		}

		for _, j := range jobs {
			if j.ID == id {
				job = j
			}
		}

		if job.State == state || job.State == clustermanager.Ended {
			stop()
		}
	})

	if job.State != state {
		t.Fatalf("the job is not %s: %+v", state, job)
	}

	return job
}

// submit submits jobs that run a script, using the worker names as job IDs.
func submit(t *testing.T, m *manager, pool clustermanager.Pool, script string, workers ...string) {
	t.Helper()

	pool.ID = "p"
	pool.Command = []string{"/bin/sh", "-c", script}

	var jobs []clustermanager.Job
	for _, w := range workers {
		jobs = append(jobs, clustermanager.Job{ID: w, Worker: w, Env: map[string]string{"WORKER": w}})
	}

	if err := m.Submit(t.Context(), pool, jobs); err != nil {
		t.Fatal(err)
	}
}

func TestManager_ExitCauses(t *testing.T) {
	t.Parallel()

	m, _, hosts := startOnHosts(t, 1)
	for name, c := range map[string]struct {
		script string
		limit  time.Duration
		want   clustermanager.JobStatus
	}{
		"succeeds":       {"exit 0", 0, clustermanager.JobStatus{Cause: clustermanager.Succeeded, Reason: "exit code 0"}},
		"fails":          {"exit 3", 0, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "exit code 3", ExitCode: 3}},
		"fails-like-ssh": {"exit 255", 0, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "exit code 255", ExitCode: 255}},
		"is-killed":      {"kill -9 $$", 0, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "signal: killed", ExitCode: -1}},
		"takes-too-long": {"exec sleep 1000", time.Millisecond, clustermanager.JobStatus{Cause: clustermanager.TimeLimit, Reason: "signal: terminated"}},
		"has-too-little-memory": {
			"echo 'fatal error: runtime: out of memory'; exit 2", 0, clustermanager.JobStatus{Cause: clustermanager.OutOfMemory, Reason: "exit code 2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			submit(t, m, clustermanager.Pool{TimeLimit: c.limit}, c.script, name)
			got := await(t, m, name, clustermanager.Ended)
			if got.Pid == 0 || got.Deadline.IsZero() != (c.limit == 0) {
				t.Errorf("got %+v", got)
			}

			c.want.ID = name
			c.want.State = clustermanager.Ended
			c.want.Host = hosts.Names[0]
			c.want.Pid = got.Pid

			c.want.Deadline = got.Deadline
			if got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestManager_KillsHungJobs(t *testing.T) {
	t.Parallel()

	m, printed, hosts := startOnHosts(t, 1)
	submit(t, m, clustermanager.Pool{}, `trap "" TERM; echo ready; sleep 1000 & while :; do sleep 1; done`, "one")
	testprofile.Eventually(t, "the job runs", func() bool { return strings.Contains(printed.String(), "ready") })

	if err := m.Cancel(t.Context(), "p", []string{"one"}, time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if got := await(t, m, "one", clustermanager.Ended); got.Cause != clustermanager.Cancelled || got.Reason != "signal: killed" {
		t.Errorf("got %+v", got)
	}
	testprofile.Eventually(t, "the host has no processes", func() bool { return len(hosts.Processes(0)) == 0 })
}

// Environment values may contain any character and must not be visible to other users.
func TestManager_PassesEnvironmentPrivately(t *testing.T) {
	t.Parallel()

	m, printed, _ := startOnHosts(t, 1)
	var all strings.Builder
	for c := 1; c < 256; c++ {
		all.WriteByte(byte(c))
	}

	value := all.String() + "secret-of-the-test\n\n'$(echo no)' `echo no` \\n" + strings.Repeat("long ", 20_000) + "\n"
	file := filepath.Join(t.TempDir(), "value")
	submit(t, m, clustermanager.Pool{Env: map[string]string{"VALUE": value, "FILE": file}},
		`echo "worker $WORKER: from a function"; echo "from $WORKER" >&2; printf %s "$VALUE" >"$FILE.new"; mv "$FILE.new" "$FILE"; exec sleep 1000`, "one")
	await(t, m, "one", clustermanager.Running)

	testprofile.Eventually(t, "the job writes its variable", func() bool {
		_, err := os.Stat(file)
		return err == nil
	})
	if got, err := os.ReadFile(file); err != nil || string(got) != value {
		t.Errorf("%d bytes have arrived of %d: %.300q, %v", len(got), len(value), got, err)
	}

	commands, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil || len(commands) == 0 {
		t.Fatal(err)
	}

	for _, path := range commands {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), "secret-of-the-test") {
			t.Errorf("everybody can read a secret in a command line: %.300q", text)
		}
	}

	testprofile.Eventually(t, "the output arrives", func() bool {
		return strings.Contains(printed.String(), "worker one: from a function\nworker one: from one\n")
	})
	if lines, err := m.Logs(t.Context(), "p", "one", 1); err != nil || !slices.Equal(lines, []string{"from one"}) {
		t.Errorf("the log is %q, %v", lines, err)
	}
	if _, err := m.Logs(t.Context(), "p", "two", 1); err == nil {
		t.Error("there is a log of a job that was never submitted")
	}
}

func TestManager_LostHost(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()

	m, printed, hosts := startOnHosts(t, 2)
	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "one", "two")

	one := await(t, m, "one", clustermanager.Running)
	two := await(t, m, "two", clustermanager.Running)
	if one.Host == two.Host {
		t.Errorf("both jobs are on %s", one.Host)
	}

	lost := slices.Index(hosts.Names, one.Host)
	hosts.StopHost(lost)
	if got := await(t, m, "one", clustermanager.Ended); got.Cause != clustermanager.NodeLost ||
		!strings.Contains(got.Reason, "lost connection to "+one.Host) {
		t.Errorf("got %+v", got)
	}

	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "three", "four")
	for _, id := range []string{"three", "four"} {
		if got := await(t, m, id, clustermanager.Running); got.Host != two.Host {
			t.Errorf("got %+v", got)
		}
	}

	m.Change(func() { m.hosts[one.Host].avoidUntil = time.Time{} }) // as if a minute had passed
	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "five")
	if got := await(t, m, "five", clustermanager.Running); got.Host != two.Host ||
		!strings.Contains(printed.String(), "no SSH server is listening") {
		t.Errorf("got %+v", got)
	}
}

// A host may accept connections and never respond.
func TestManager_FrozenHost(t *testing.T) {
	t.Parallel()

	hosts := sshtest.Start(t, 2)
	hosts.Options["ConnectTimeout"] = 600
	m, _ := start(t, config{jobSettings: jobSettings{Hosts: hosts.Names}, ConnectOptions: optionsOf(hosts.Options)})
	hosts.Freeze(0)
	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "one")

	testprofile.Eventually(t, "a login", func() bool {
		return await(t, m, "one", clustermanager.Starting).Reason == "logging in to "+hosts.Names[0]
	})

	submit(t, m, clustermanager.Pool{}, "exec sleep 1000", "two")
	await(t, m, "two", clustermanager.Running)
	await(t, m, "one", clustermanager.Starting)

	if err := m.Cancel(t.Context(), "p", []string{"one"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	if one := await(t, m, "one", clustermanager.Ended); one.Cause != clustermanager.Cancelled {
		t.Errorf("got %+v", one)
	}
}

// The processes run on the remote host, so only the lifeline can stop them.
func TestManager_JobsExitOnDisconnect(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()

	m, _, hosts := startOnHosts(t, 1)
	submit(t, m, clustermanager.Pool{}, `cat <&$GDASK_LIFELINE`, "obeys")
	submit(t, m, clustermanager.Pool{}, `trap "" TERM HUP; while :; do sleep 1; done`, "ignores")

	for _, id := range []string{"obeys", "ignores"} {
		await(t, m, id, clustermanager.Running)

		m.Lock()
		j, _ := m.Find("p", id)
		j.Kill() // only closes the connection
		m.Unlock()

		if got := await(t, m, id, clustermanager.Ended); got.Cause != clustermanager.NodeLost {
			t.Errorf("%s: got %+v", id, got)
		}
	}

	testprofile.Eventually(t, "the host has no processes", func() bool { return len(hosts.Processes(0)) == 0 })
}

func TestManager_UserErrors(t *testing.T) {
	t.Parallel()

	hosts := sshtest.Start(t, 1)
	options := func(name string, value any) map[string]any {
		changed := map[string]any{name: value}
		for n, v := range hosts.Options {
			if n != name {
				changed[n] = v
			}
		}
		return changed
	}

	otherKeys := filepath.Join(t.TempDir(), "known_hosts")
	known, err := os.ReadFile(hosts.Options["UserKnownHostsFile"].(string))
	if err != nil {
		t.Fatal(err)
	}

	address, _, _ := strings.Cut(string(known), " ")
	key, err := os.ReadFile(hosts.Options["IdentityFile"].(string) + ".pub")
	if err == nil {
		err = os.WriteFile(otherKeys, []byte(address+" "+string(key)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		config config
		want   []string
	}{
		"unknown-host": {config{jobSettings: jobSettings{Hosts: []string{"host.invalid"}}}, []string{"host.invalid: ", "fix the name in hosts"}},
		"unknown-key": {
			config{
				jobSettings:    jobSettings{Hosts: hosts.Names},
				ConnectOptions: optionsOf(options("UserKnownHostsFile", "/dev/null")),
			},
			[]string{"the key for the host is unknown", "-o UserKnownHostsFile=/dev/null " + hosts.Names[0]},
		},
		"other-key": {
			config{
				jobSettings:    jobSettings{Hosts: hosts.Names},
				ConnectOptions: optionsOf(options("UserKnownHostsFile", otherKeys)),
			},
			[]string{"host key has changed", "ssh-keygen -R"},
		},
		"no-login": {
			config{jobSettings: jobSettings{Hosts: hosts.Names}, ConnectOptions: optionsOf(options("IdentityFile", "/dev/null"))},
			[]string{"Permission denied", "ssh-copy-id"},
		},
		"no-server": {config{jobSettings: jobSettings{Hosts: []string{"ssh://127.0.0.1:1"}}}, []string{"no SSH server is listening"}},
		"missing-executable": {
			config{
				jobSettings:    jobSettings{Hosts: hosts.Names, Executable: "/no/such/gdask"},
				ConnectOptions: optionsOf(hosts.Options),
			},
			[]string{"executable /no/such/gdask not found"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := start(t, c.config)
			submit(t, m, clustermanager.Pool{}, "exit 0", "1")
			got := await(t, m, "1", clustermanager.Ended)
			for _, want := range c.want {
				if got.Cause != clustermanager.Failed || got.ExitCode != 0 || !strings.Contains(got.Reason, want) {
					t.Errorf("got %+v, want %q", got, want)
				}
			}
		})
	}
}

// A fake ssh runs the shell locally.
func TestManager_NoisyHost(t *testing.T) {
	for name, c := range map[string]struct {
		login string // runs before the shell
		want  clustermanager.JobStatus
	}{
		"greets": {`printf 'welcome\n\ngdask is here. '; echo "careful" >&2`, clustermanager.JobStatus{Cause: clustermanager.Succeeded, Reason: "exit code 0"}},
		"lets none in": {
			`echo "This account is not available."; exit 1`, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "host a: This account is not available"},
		},
		"says nothing": {`exit 1`, clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "host a: ssh exited with exit code 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			directory := t.TempDir()
			script := "#!/bin/sh\n" + c.login + "\nfor command; do :; done\nexec /bin/sh -c \"$command\"\n"
			if err := os.WriteFile(filepath.Join(directory, "ssh"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}

			t.Setenv("PATH", directory+":"+os.Getenv("PATH"))
			t.Setenv("XDG_CACHE_HOME", directory)
			m, printed := start(t, config{jobSettings: jobSettings{Hosts: []string{"a"}}})
			submit(t, m, clustermanager.Pool{}, "echo works", "1")

			got := await(t, m, "1", clustermanager.Ended)
			if got.Cause != c.want.Cause || got.Reason != c.want.Reason {
				t.Errorf("got %+v", got)
			}
			if text := printed.String(); strings.Contains(text, "careful") ||
				(c.want.Cause == clustermanager.Succeeded) != (text == "worker 1: works\n") {
				t.Errorf("printed %q", text)
			}
		})
	}
}

func TestConfig_Invalid(t *testing.T) {
	for config, want := range map[string]string{
		`{}`:                                     "hosts: required",
		`{"hosts": ["-oProxyCommand=x"]}`:        `invalid host name "-oProxyCommand=x"`,
		`{"pools": {"gpu": {"hosts": ["a b"]}}}`: `pools.gpu: hosts: invalid host name "a b"`,
		`{"hosts": ["a"], "connect-options": {"Port 1": 2}}`:    `"Port 1" is not an ssh option`,
		`{"hosts": ["a"], "connect-options": {"Port": [1, 2]}}`: "connect-options.Port: a list is not a string",
		`{"hosts": ["a"], "conect-options": {}}`:                `did you mean "connect-options"?`,
	} {
		if err := New().Validate([]byte(config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", config, err, want)
		}
	}

	c := config{ConnectOptions: optionsOf(map[string]any{"Port": 2222, "Compression": true, "User": "007"})}
	if got, err := c.options(); err != nil ||
		!slices.Equal(got, []string{"-o", "Compression=yes", "-o", "Port=2222", "-o", "User=007"}) {
		t.Errorf("got %q, %v", got, err)
	}
}

// jobRules runs only the conformance rules that depend on this manager, skipping those
// that test the SDK.
type jobRules struct{ *testing.T }

func (r jobRules) Run(name string, rule func(jobRules)) bool {
	return (!strings.HasPrefix(name, "jobs/") && name != "config/defaults") ||
		r.T.Run(name, func(t *testing.T) { rule(jobRules{t}) })
}

func TestManager_Conformance(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()

	hosts := sshtest.Start(t, 2)
	text, err := json.Marshal(config{jobSettings: jobSettings{Hosts: hosts.Names}, ConnectOptions: optionsOf(hosts.Options)})
	if err != nil {
		t.Fatal(err)
	}

	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	suite.Cluster(jobRules{t}, suite.Program{Path: path, Config: text, Class: Name})
}

// optionsOf parses options in the form that users write them.
func optionsOf(written map[string]any) map[string]optionValue {
	options := map[string]optionValue{}
	for name, value := range written {
		v := new(optionValue)
		_ = v.UnmarshalText(fmt.Append(nil, value)) // never fails
		options[name] = *v
	}
	return options
}
