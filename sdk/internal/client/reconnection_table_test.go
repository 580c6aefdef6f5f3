package client

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A reconnectionScenario is an entry of testdata/reconnection.json, which describes its fields.
// The Python client's tests read the same file.
type reconnectionScenario struct {
	Name      string
	Actors    []string
	Needs     map[string][]string
	Before    []string
	During    []string
	Scheduler string
	Has       map[string]string
	Want      struct {
		Resent  []string
		Futures map[string]string
	}
	Python json.RawMessage
}

func TestResume_SharedScenarios(t *testing.T) {
	data, err := os.ReadFile("testdata/reconnection.json")
	if err != nil {
		t.Fatal(err)
	}

	var table struct {
		Format    []string
		Scenarios []reconnectionScenario
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&table); err != nil {
		t.Fatal(err)
	}

	for _, scenario := range table.Scenarios {
		t.Run(scenario.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runScenario(t, scenario) })
		})
	}
}

// scenarioRun plays the program and the scheduler of a scenario.
type scenarioRun struct {
	reconnectionScenario
	t       *testing.T
	client  *Client
	futures map[string]*Future // by task name, until they are released

	stream     *fakeStream
	tasks      map[wire.Key]string // the status of each of the scheduler's tasks
	received   int64               // messages that it has counted
	saved      int64               // those that the next scheduler has too
	generation int64               // of the latest graph, until a report repeats it
	changes    []string            // definitions and releases, in the form of Want.Resent
}

func runScenario(t *testing.T, scenario reconnectionScenario) {
	start := epoch("x", 2)
	start.Generations = true

	f := newFakeScheduler(t)
	f.waitForStatus(start)
	r := &scenarioRun{reconnectionScenario: scenario, t: t, futures: map[string]*Future{}, tasks: map[wire.Key]string{}}
	r.client, r.stream = f.dial(Settings{Heartbeat: time.Hour})
	receive[*wire.ResumeClient](t, r.stream)
	r.stream.send(t, &wire.ClientResumed{})

	for _, step := range r.Before {
		r.perform(step)
		r.serve()
	}

	switch r.Scheduler {
	case "restarted":
		start.Epoch.Number++
	case "empty":
		start.Epoch = wire.Epoch{Cluster: "y", Number: 1}
		r.saved = 0
	}
	f.waitForStatus(start)
	_ = r.stream.conn.Close()
	r.stream = <-f.streams
	request := receive[*wire.ResumeClient](t, r.stream)

	for _, step := range r.During {
		r.perform(step)
	}
	r.resume(request)
	r.serve()
	r.check()
}

func keyOfTask(name string) wire.Key {
	key, _, _ := strings.Cut(name, "#")
	return wire.StrKey(key)
}

func (r *scenarioRun) perform(step string) {
	verb, name, _ := strings.Cut(step, " ")
	switch verb {
	case "submit":
		r.submit(strings.Fields(name))
	case "release":
		r.futures[name].Release()
		delete(r.futures, name)
	case "cancel":
		r.client.Cancel([]*Future{r.futures[name]}, false)
	case "finish":
		r.tasks[keyOfTask(name)] = "finished"
		r.report(keyOfTask(name))
	case "fail":
		r.tasks[keyOfTask(name)] = "error"
		r.report(keyOfTask(name))
	case "save":
		r.saved = r.received
	case "confirm":
		r.saved = r.received
		r.stream.send(r.t, &wire.MessagesConfirmed{Received: r.received})
	default:
		r.t.Fatalf("unknown step %q", step)
	}
}

func (r *scenarioRun) submit(names []string) {
	var g Graph
	for _, name := range names {
		g.Tasks = append(g.Tasks, wire.TaskDef{
			Key:          keyOfTask(name),
			RunSpec:      wire.StringOpaque(name),
			Dependencies: keys(r.Needs[name]...),
			Actor:        slices.Contains(r.Actors, name),
		})
	}

	for i, future := range pointers(r.client.Submit(g)) {
		r.futures[names[i]] = future
	}
}

// resume answers as the next scheduler.
func (r *scenarioRun) resume(request *wire.ResumeClient) {
	r.received = r.saved
	r.generation = 0
	r.changes = nil
	clear(r.tasks)
	for name, status := range r.Has {
		r.tasks[wire.StrKey(name)] = status
	}

	reply := &wire.ClientResumed{Known: r.Scheduler != "empty", Received: r.received}
	for _, k := range request.Keys {
		switch r.tasks[k] {
		case "":
			reply.Unknown = append(reply.Unknown, k)
		case "pending":
			reply.Unfinished = append(reply.Unfinished, k)
		default:
			r.report(k)
		}
	}
	r.stream.send(r.t, reply)
}

// serve handles the client's messages until neither side has more to say.
func (r *scenarioRun) serve() {
	for {
		<-time.After(time.Second) // both sides batch their messages on timers
		synctest.Wait()
		if len(r.stream.received) == 0 {
			return
		}

		for len(r.stream.received) > 0 {
			r.handle(<-r.stream.received)
		}
	}
}

func (r *scenarioRun) handle(m wire.Msg) {
	switch m := m.(type) {
	case *wire.ConfirmMessages:
		return // it is not counted, and only a step confirms
	case *wire.UpdateGraph:
		r.generation = m.Generation
		r.define(m.Tasks)
		r.report(m.Keys...)
	case *wire.ClientDesiresKeys:
		r.report(m.Keys...)
	case *wire.ClientReleasesKeys:
		r.release(m.Keys)
	case *wire.CancelKeys:
		r.release(m.Keys)
	case *wire.ClientGeneration:
		r.generation = 0
		r.stream.send(r.t, m)
	}
	r.received++
}

func (r *scenarioRun) define(defs []wire.TaskDef) {
	isUnknown := func(k wire.Key) bool { return r.tasks[k] == "" }
	for _, def := range defs {
		r.changes = append(r.changes, "submit "+def.RunSpec.Text())
		if isUnknown(def.Key) && !slices.ContainsFunc(def.Dependencies, isUnknown) {
			r.tasks[def.Key] = "pending"
		}
	}
}

func (r *scenarioRun) release(released []wire.Key) {
	for _, k := range released {
		if r.tasks[k] != "" {
			r.changes = append(r.changes, "release "+k.String())
			delete(r.tasks, k)
		}
	}
}

// report sends the outcomes of the keys that have one, and cancels those that are unknown.
func (r *scenarioRun) report(reported ...wire.Key) {
	for _, k := range reported {
		var m wire.Msg
		switch r.tasks[k] {
		case "pending":
			continue
		case "finished":
			m = &wire.KeyInMemory{Key: k}
		case "error":
			m = &wire.TaskErred{Key: k, ExceptionText: "failed"}
		default:
			m = &wire.CancelledKeys{Keys: []wire.Key{k}, Reason: "unknown"}
		}

		if r.generation != 0 {
			r.stream.send(r.t, &wire.ClientGeneration{Generation: r.generation})
			r.generation = 0
		}
		r.stream.send(r.t, m)
	}
}

func (r *scenarioRun) check() {
	if !slices.Equal(r.changes, r.Want.Resent) {
		r.t.Errorf("resent %q, want %q", r.changes, r.Want.Resent)
	}

	statuses := map[string]string{}
	for name, future := range r.futures {
		status := future.Status()
		if status == Lost {
			status = Pending
		}
		statuses[name] = status.String()
	}
	if !maps.Equal(statuses, r.Want.Futures) {
		r.t.Errorf("the futures are %v, want %v", statuses, r.Want.Futures)
	}
}
