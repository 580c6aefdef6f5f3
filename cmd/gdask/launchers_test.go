//go:build unix

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/clusterconfig"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/scaling"
)

// sampleValues are tried in order, until one changes the cluster of the gdask command.
var sampleValues = []string{
	"/sample", "7", "false", "true", "0.33", "'1:3'", "{A: 2}", "{a: {env: PATH}}", "[terminate]", "[]", "1.3", "http://localhost:1",
	"sha256:" + strings.Repeat("0", 64), "debug", "json", "wait", "nobody", "process", "always", "own", "accept", "off", "code", "subprocess",
}

// ownSamples has the values of the keys for which none of sampleValues makes sense.
func ownSamples(t *testing.T) map[string]string {
	t.Helper()

	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	loopback := slices.IndexFunc(interfaces, func(i net.Interface) bool { return i.Flags&net.FlagLoopback != 0 })

	return map[string]string{
		"cluster.host":                      "127.0.0.2",
		"cluster.ip":                        "127.0.0.2",
		"cluster.interface":                 interfaces[loopback].Name,
		"cluster.dashboard-address":         "127.0.0.1:3",
		"cluster.worker-dashboard-address":  "127.0.0.1:0",
		"cluster.memory-limit":              "1000000000",
		"cluster.adapt.maximum-memory":      "1PB",
		"cluster.manager":                   "slurm",
		"cluster.runtimes":                  "[python]",
		"protocol":                          "ws",
		"distributed.comm.default-scheme":   "ws",
		"distributed.scheduler.http.routes": "[distributed.http.scheduler.api]",
		"scheduler.watchdog":                "7m",
		"worker-class":                      "threadpool",
		"log-file":                          filepath.Join(t.TempDir(), "log"),
		"config-file":                       write(t, "own.yaml", "a: 1"),
	}
}

// prerequisites has what keys with these prefixes need in order to have an effect.
var prerequisites = map[string]string{
	"worker-config":                           "worker-class: threadpool",
	"worker-secrets":                          "worker-class: threadpool",
	"cluster.runtimes":                        "worker-class: subprocess",
	"distributed.adaptive.":                   "cluster: {adapt: true}",
	"distributed.worker.lifetime.stagger":     "distributed: {worker: {lifetime: {duration: 1h}}}",
	"distributed.comm.tls.client.":            "distributed: {comm: {tls: {scheduler: {cert: /c}}}}",
	"distributed.scheduler.dashboard.status.": "distributed: {scheduler: {dashboard: {tasks: {task-stream-length: 1}}}}",
}

// A keySample is a file that sets one key, with the options that this changes for the gdask command.
type keySample struct {
	key     string
	file    string
	changes map[string]string
}

// TestLaunchers_ApplyOrNameEveryKey sets each key alone. Every launcher must arrive at the options
// of the gdask command, or name the key in a warning. Python's classes are tested if GDASK_PYTHON is set.
func TestLaunchers_ApplyOrNameEveryKey(t *testing.T) {
	if testing.Short() {
		t.Skip("loads thousands of configurations")
	}

	isolateConfiguration(t)
	samples := keySamples(t)
	for _, sample := range samples {
		options, warnings := goOptions(t, sample.file)
		sample.check(t, "clusterconfig.File", options, warnings)
	}

	python := os.Getenv("GDASK_PYTHON")
	if python == "" {
		return
	}

	cmd := programWithin(t, buildTimeout, python, "testdata/launchers.py")
	cmd.Env = append(os.Environ(), newClassUser(t).pythonEnv()...)
	cmd.Stderr = t.Output()
	for _, sample := range samples {
		cmd.Args = append(cmd.Args, sample.file)
	}

	var plans map[string]map[string]pythonPlan
	if out, err := cmd.Output(); err != nil || json.Unmarshal(out, &plans) != nil {
		t.Fatalf("launchers.py: %v\n%s", err, out)
	}

	for _, sample := range samples {
		for _, class := range []string{"LocalCluster", "SubprocessCluster"} {
			plan := plans[sample.file][class]
			sample.check(t, class, plan.options(t), plan.Warnings)
		}
	}
}

func isolateConfiguration(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for _, entry := range os.Environ() { // the test profile would override the files
		if name, _, _ := strings.Cut(entry, "="); strings.Contains(name, "DASK_") && strings.Contains(name, "__") {
			t.Setenv(name, "")
			_ = os.Unsetenv(name)
		}
	}
}

func (s keySample) check(t *testing.T, launcher string, options map[string]string, warnings string) {
	t.Helper()

	section, _, _ := strings.Cut(s.key, ".sample.")
	if strings.Contains(warnings, "ignoring "+section) {
		return
	}

	for option, want := range s.changes {
		if got := options[option]; got != want && !strings.Contains(got, "-----BEGIN") { // certificates are random
			t.Errorf("%s silently ignores %s: %s is %q, want %q", launcher, s.key, option, got, want)
		}
	}
}

// keySamples returns a sample for each key that describes a cluster.
func keySamples(t *testing.T) (samples []keySample) {
	t.Helper()

	keys, err := settings.Describe()
	if err != nil {
		t.Fatal(err)
	}

	own := ownSamples(t)
	for _, key := range keys {
		if key.Name == "submit.shell" || key.Name == "cluster.start" { // for batches, and deprecated
			continue
		}

		values := sampleValues
		for name, value := range own {
			if key.Name == name || strings.HasSuffix(key.Name, "NAME."+name) {
				values = []string{value}
			}
		}

		if sample, ok := findSample(t, strings.ReplaceAll(key.Name, "NAME", "sample"), values); ok {
			samples = append(samples, sample)
		} else {
			t.Errorf("no value of %s changes the cluster; add one to ownSamples", key.Name)
		}
	}
	return samples
}

func findSample(t *testing.T, key string, values []string) (keySample, bool) {
	t.Helper()

	base := "{}"
	for prefix, text := range prerequisites {
		if strings.HasPrefix(key, prefix) {
			base = text
		}
	}

	before, _ := commandOptions(commandLineOf{Args: []string{"--config", write(t, "base.yaml", base)}})
	for _, value := range values {
		file := write(t, "cluster.yaml", withKey(t, base, key, value))
		changes, err := commandOptions(commandLineOf{Args: []string{"--config", file}})
		maps.DeleteFunc(changes, func(option, value string) bool { return before[option] == value })
		if err == nil && len(changes) > 0 {
			return keySample{key: key, file: file, changes: changes}, true
		}
	}
	return keySample{}, false
}

// withKey returns the YAML document base with one more key.
func withKey(t *testing.T, base, key, value string) string {
	t.Helper()

	parts := strings.Split(key, ".")
	added := "{" + strings.Join(parts, ": {") + ": " + value + strings.Repeat("}", len(parts))

	var first, second map[string]any
	err := errors.Join(yaml.Unmarshal([]byte(base), &first), yaml.Unmarshal([]byte(added), &second))
	text, marshalErr := yaml.Marshal(configjson.Merge(first, second))
	if err := errors.Join(err, marshalErr); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// commandLineOf holds the flags and environment variables of a gdask process.
type commandLineOf struct {
	Args []string
	Env  map[string]string
}

func (c commandLineOf) load(flagKeys map[string]string, verb ...string) (*settings.Settings, *pflag.FlagSet, error) {
	a := &app{environ: process.WithOverrides(os.Environ(), c.Env), err: io.Discard}
	cmd, _, _ := a.root().Find(verb)
	if err := cmd.ParseFlags(c.Args); err != nil {
		return nil, nil, err
	}

	s, err := a.load(cmd.Flags(), flagKeys)
	return s, cmd.Flags(), err
}

func commandOptions(c commandLineOf) (map[string]string, error) {
	s, _, err := c.load(settings.ClusterFlagKeys())
	if err != nil {
		return nil, err
	}

	o, err := s.ClusterOptions()
	return flatOptions(o, s), err
}

func goOptions(t *testing.T, file string) (options map[string]string, warnings string) {
	t.Helper()

	var log bytes.Buffer
	starter := clusterconfig.File(file, func(o *cluster.LocalOptions) {
		// The test of a whole project covers the keys that are not among the options.
		s, _, _ := commandLineOf{Args: []string{"--config", file}}.load(nil)
		s.Options = *o
		s.LogLevel = o.Logger.GetLevel().String()
		complete, _ := s.ClusterOptions()
		options = flatOptions(complete, s)

		o.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		o.Pools = []cluster.PoolOptions{{Name: "must not start"}}
	})

	if _, err := starter.StartCluster(t.Context()); err == nil {
		t.Fatal("a cluster with an invalid pool has started")
	}
	return options, log.String()
}

// pythonPlan is what a Python class starts: either Cluster, or Scheduler and a number of workers.
type pythonPlan struct {
	Warnings, Name             string
	Workers                    int
	Adapt                      *scaling.Adaptive
	Cluster, Scheduler, Worker *commandLineOf
}

// options puts together the parts of the options that `gdask scheduler` and `gdask worker` use.
func (p pythonPlan) options(t *testing.T) map[string]string {
	t.Helper()

	if p.Cluster != nil {
		options, _ := commandOptions(*p.Cluster) // after an error, every option differs
		return options
	}
	if p.Worker == nil {
		return map[string]string{".Processes": "false"}
	}

	scheduler, _, schedulerErr := p.Scheduler.load(settings.SchedulerFlagKeys(), "scheduler")
	worker, flags, workerErr := p.Worker.load(settings.WorkerFlagKeys(), "worker")
	if err := errors.Join(schedulerErr, workerErr); err != nil {
		t.Errorf("%v and %v: %v", p.Scheduler, p.Worker, err)
		return nil
	}

	s, _ := scheduler.ClusterOptions() // fails only for inproc
	w := worker.Options
	threads, _ := strconv.Atoi(flags.Lookup("nthreads").Value.String())
	w.Plugins.Admission = s.Plugins.Admission
	worker.Python = scheduler.Python

	return flatOptions(cluster.LocalOptions{
		Name: p.Name, Workers: p.Workers, Adapt: p.Adapt, Threads: threads, MemoryLimit: w.MemoryLimit,
		WorkerClass: w.WorkerClass, Worker: w.Worker, Plugins: w.Plugins,
		Host: s.Host, Interface: s.Interface, SchedulerPort: s.SchedulerPort, Protocol: s.Protocol,
		Admission: s.Admission, Security: s.Security, Scheduler: s.Scheduler,
	}, worker)
}

// flatOptions returns the values in o by their paths, and the settings that are not part of it.
func flatOptions(o cluster.LocalOptions, s *settings.Settings) map[string]string {
	o.Scheduler.DashboardAddress, _ = options.CompleteDashboardAddress(o.Scheduler.DashboardAddress)
	o.Plugins.InstallCommand = ""
	if len(o.Pools) > 0 {
		_ = o.ResolvePools() // a sample need not be able to start
	}

	flat := map[string]string{"LogLevel": s.LogLevel, "LogFile": s.LogFile, "LogFormat": s.LogFormat, "Python": s.Python}

	var add func(path string, v reflect.Value)
	add = func(path string, v reflect.Value) {
		v = reflect.Indirect(v)
		switch v.Kind() {
		case reflect.Invalid:
		case reflect.Interface:
			flat[path] = "set"
			add(path, v.Elem())
		case reflect.Struct:
			for field, value := range v.Fields() {
				if field.IsExported() {
					add(path+"."+field.Name, value)
				}
			}
		case reflect.Map, reflect.Slice:
			for key, value := range v.Seq2() {
				add(fmt.Sprintf("%s[%v]", path, key), value)
			}
		default:
			flat[path] = fmt.Sprint(v)
		}
	}

	add("", reflect.ValueOf(o))
	return flat
}

func TestLaunchers_GoOverrideReachesPools(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	file := write(t, "c.yaml", "{cluster: {n-workers: 0, adapt: '0:1', threads-per-worker: 1, dashboard-address: none}, "+
		"pools: {a: {}, b: {threads-per-worker: 2}}}")

	c, err := clusterconfig.File(file, func(o *cluster.LocalOptions) {
		o.Threads = 3
		o.Adapt = &scaling.Adaptive{Maximum: 2}
		o.Logger = nil
	}).StartCluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	pools := c.(*cluster.LocalCluster).Pools()
	if got := pools[0].Adaptive.Maximum; got != 2 {
		t.Errorf("got a maximum of %d workers, want the override's 2", got)
	}
	if pools[0].Threads != 3 || pools[1].Threads != 2 {
		t.Errorf("got pools %+v, want the override's 3 threads in a, and its own 2 in b", pools)
	}
}

func TestLaunchers_VariableThatPoolsOverrideIsNamed(t *testing.T) {
	file := write(t, "c.yaml", "pools: {a: {n-workers: 0}}")
	command(t, environ(t, "GDASK_CLUSTER__N_WORKERS=2"), "config", "check", file).want(t, exitOK, "GDASK_CLUSTER__N_WORKERS has no effect")
}
