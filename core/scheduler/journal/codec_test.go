package journal

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func opaque(raw string, frames ...[]byte) wire.Opaque {
	return wire.Opaque{Raw: []byte(raw), Frames: frames}
}

func fullGraph() *record.Graph {
	return &record.Graph{Client: "c", Program: "p", Generation: 2.5, Tasks: []wire.TaskDef{{
		Key:          "\xff\x00a",
		RunSpec:      opaque("spec", []byte("header"), []byte{}, []byte("frame")),
		Runtime:      "go",
		Program:      "q",
		Dependencies: []wire.Key{"data", "b"},
		Order:        -3,
		Priority:     -0.5,
		Retries:      4,
		Workers:      []string{"w", ""},
		AllowOther:   true,
		Resources:    wire.Resources{"GPU": 1.5, "none": 0},
		Actor:        true,
		Timeout:      60,
		Annotations:  opaque("notes", []byte("x")),
	}, {Key: "b", RunSpec: opaque("plain")}, {Key: "released", RunSpec: opaque("plain")}}}
}

func TestCodec_SampleCoversGraphFields(t *testing.T) {
	g := fullGraph()
	g.Python = "python:3.13:1f9" // newer than the files in testdata
	g.Lineage = "{}"
	g.KeyGeneration = 1 << 60
	g.Tasks[0].CallDigests = []int64{0, -1 << 63}
	g.Tasks[0].Functions = []string{"load", "clean"}
	data := &record.Data{Keys: []wire.Key{"scattered"}, KeyGeneration: 7}
	records := append(sample(), data, &record.Want{Client: "c", Keys: data.Keys}, g, record.Platforms.Delete("z"))
	wantState(t, recovered(t, stored(t, records...)).State, records...)

	for _, v := range []reflect.Value{reflect.ValueOf(*g), reflect.ValueOf(g.Tasks[0])} {
		for field, value := range v.Fields() {
			if value.IsZero() && field.Name != "Steps" { // only admission plugins need it, and they are not asked again
				t.Errorf("%s.%s needs a tag in the journal's format", v.Type(), field.Name)
			}
		}
	}
}

// sample returns records of all kinds. testdata/v1 holds them, so they must not change.
func sample() []record.Record {
	value := record.Value{Raw: []byte("raw"), Frames: [][]byte{[]byte("frame")}}
	return []record.Record{
		&record.Data{Keys: []wire.Key{"data"}}, fullGraph(),
		&record.Want{Client: "c", Keys: []wire.Key{"\xff\x00a", "released", "data"}}, &record.Want{Client: "d", Keys: []wire.Key{"data"}},
		&record.Amend{Key: "b", Amendment: record.Amendment{
			Retries:    1,
			Deaths:     2,
			Workers:    []string{"w"},
			AllowOther: true,
			Replicas:   3,
			ActorHome:  "tcp://w",
			Lost:       "lost",
			Failure: &record.Failure{
				Origin:        "\xffb",
				Exception:     value,
				Traceback:     value,
				ExceptionText: "e",
				TracebackText: "t",
				KnownErrors:   []byte("k"),
				Deaths:        [][]byte{{1}},
			},
		}},
		record.Platforms.Put("z", []string{"linux/amd64"}), record.Platforms.Put("gone", nil), record.Platforms.Put("\xff", []string{}),
		&record.Put{Table: "of a later release", Key: "k", Value: unknownValue("\x91\x01")},
		&record.Release{Client: "c", Keys: []wire.Key{"released"}}, record.Platforms.Delete("gone"),
	}
}

func wantState(t *testing.T, got *record.State, records ...record.Record) {
	t.Helper()

	var want record.State
	want.Apply(records...)

	g, w := got.Records(), want.Records()
	if len(g) != len(w) {
		t.Fatalf("got %d records, want %d", len(g), len(w))
	}

	for i := range w {
		if !reflect.DeepEqual(g[i], w[i]) {
			t.Errorf("got %.500s\nwant %.500s", fmt.Sprintf("%+v", g[i]), fmt.Sprintf("%+v", w[i]))
		}
	}
}

// stored returns a journal with the last two records in a log, and the others in a snapshot.
func stored(t *testing.T, records ...record.Record) (files map[string][]byte) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		for _, group := range [][]record.Record{records[:len(records)-2], maxFiles + 1: records[len(records)-2:]} {
			j := start(t, m)
			save(j, group...)
			synctest.Wait()
			must(t, j.Close(t.Context()))
		}
		files = m.After(memoryfs.Killed)
	})

	only(t, files, snapshotFile)
	return files
}

func TestCodec_ValuesSpanFrames(t *testing.T) {
	var records []record.Record
	for i, size := range []int{blockSize, bufferSize - 1, bufferSize, maxPayload, 2*maxPayload + 1} {
		b := bytes.Repeat([]byte("0123456"), size/7+1)[:size]
		k := wire.Key(b)
		records = append(records, &record.Graph{
			Generation: float64(i),
			Tasks:      []wire.TaskDef{{Key: k, RunSpec: opaque("x", b, b[1:])}},
		},
			&record.Want{Keys: []wire.Key{k}}, record.SchedulerPlugins.Put(fmt.Sprint(i), record.Value{Raw: b}))
	}

	records = append(records, &record.Data{}, &record.Data{})
	wantState(t, recovered(t, stored(t, records...)).State, records...)
}

func chain(first, n int) (*record.Graph, []wire.Key) {
	g := &record.Graph{Client: "Client-0123456789abcdef", Generation: 1, Tasks: make([]wire.TaskDef, n)}
	keys := make([]wire.Key, n)
	spec := opaque(strings.Repeat("s", 40))
	for i := range n {
		keys[i] = wire.StrKey(fmt.Sprintf("noop-%032d", first+i))
		g.Tasks[i] = wire.TaskDef{Key: keys[i], RunSpec: spec, Runtime: "go", Order: int64(i)}
		if i > 0 {
			g.Tasks[i].Dependencies = keys[i-1 : i]
		}
	}
	return g, keys
}

func TestCodec_LargeGraphOrder(t *testing.T) {
	g, keys := chain(0, 5*graphPart+1)
	tasks := recovered(t, stored(t, g, &record.Want{Keys: keys[len(keys)-1:]}, &record.Data{}, &record.Data{})).State.Tasks()
	if len(tasks) != len(keys) {
		t.Fatalf("%d tasks", len(tasks))
	}

	for i, task := range tasks {
		if !reflect.DeepEqual(*task.Definition, g.Tasks[i]) || task.Graph.Client != g.Client || task.Graph.Generation != 1 {
			t.Fatalf("task %d is %+v", i, task)
		}
	}
}

type byReference struct{ err error }

func (r byReference) Encode() (wire.Opaque, error) { return opaque("encoded"), r.err }

func TestCodec_UnencodableRunSpec(t *testing.T) {
	tasks := recovered(t, stored(t, &record.Graph{Tasks: []wire.TaskDef{
		{Key: "bad", RunSpec: wire.Opaque{Ref: byReference{errors.New("it holds a channel")}}},
		{Key: "good", RunSpec: wire.Opaque{Ref: byReference{}}},
	}}, &record.Want{Keys: []wire.Key{"bad", "good"}}, &record.Amend{Key: "bad", Amendment: record.Amendment{Retries: 1}}, &record.Data{})).State.Tasks()
	if a := tasks[0].Amendment; !strings.Contains(a.Lost, "it holds a channel") || a.Retries != 1 ||
		string(tasks[1].Definition.RunSpec.Raw) != "encoded" {
		t.Errorf("%+v, %+v", a, tasks[1].Definition)
	}
}

// encoded returns a log whose second group is what write writes.
func encoded(t testing.TB, write func(*encoder)) []byte {
	t.Helper()
	m := memoryfs.New(nil)
	f, err := m.Create("encoded")
	must(t, err)

	e := &encoder{frameWriter: frameWriter{ctx: t.Context(), to: f, progress: new(atomic.Int64), at: position{file: 1}}}
	e.begin(versionLine, wire.Epoch{Cluster: "c", Number: 1})
	write(e)
	e.flush(frameLast, nil)
	return m.After(memoryfs.Killed)["encoded"]
}

func TestCodec_SkipsUnknownFields(t *testing.T) {
	data := encoded(t, func(e *encoder) {
		for _, r := range sample() {
			e.record(r)
			e.text(127, "later")
			e.number(255, 1)
		}
	})
	wantState(t, recovered(t, map[string][]byte{"0000000001.open": data}).State, sample()...)
}

// FuzzRead passes its input as a whole file, and as a payload with a correct checksum.
func FuzzRead(f *testing.F) {
	f.Add(encoded(f, func(e *encoder) {
		for _, r := range sample() {
			e.record(r)
			f.Add(bytes.Clone(e.b[headerSize:]))
		}
	}))

	f.Fuzz(func(t *testing.T, input []byte) {
		for _, data := range [][]byte{input, encoded(t, func(e *encoder) { e.b = append(e.b, input...) })} {
			if _, r, err := tryOpen(t, memoryfs.New(map[string][]byte{"0000000001.open": data})); err == nil {
				r.State.Records()
			} else if !errors.Is(err, errCorrupt) && !errors.Is(err, errNewerFormat) {
				t.Fatal(err)
			}
		}
	})
}

// sharingGraph returns records of n tasks that share a part. testdata/v2 holds them, so they must not change.
func sharingGraph(n int, part []byte) []record.Record {
	graph := &record.Graph{Client: "sharing"}
	want := &record.Want{Client: "sharing"}
	for i := range n {
		key := wire.StrKey(fmt.Sprint("sharing-", i))
		spec := opaque("spec", []byte("\x81\xacgdask-shared\x94"+key), part, []byte{}, []byte(key))
		graph.Tasks = append(graph.Tasks, wire.TaskDef{Key: key, RunSpec: spec})
		want.Keys = append(want.Keys, key)
	}
	return []record.Record{graph, want}
}

func TestCodec_SharedPartStoredOnce(t *testing.T) {
	part := bytes.Repeat([]byte("part"), 1000)
	records := sharingGraph(2*graphPart, part)
	files := stored(t, append(records, &record.Data{}, &record.Data{})...)
	copies := 0
	for _, data := range files {
		copies += bytes.Count(data, part)
	}

	if copies != 1 {
		t.Errorf("the files hold %d copies of the part", copies)
	}

	tasks := recovered(t, files).State.Tasks()
	for i, want := range records[0].(*record.Graph).Tasks {
		got := tasks[i].Definition
		if !reflect.DeepEqual(*got, want) || &got.RunSpec.Frames[1][0] != &tasks[0].Definition.RunSpec.Frames[1][0] {
			t.Fatalf("task %d has changed, or has its own copy of the part", i)
		}
	}
}

func TestCompaction_WaitsForLargeGraph(t *testing.T) {
	const tasks = 1_000_000
	for _, released := range []bool{false, true} {
		w := writer{journal: &Journal{}, files: []file{{size: 300 * tasks}}, compactor: compactor{released: released}}
		w.journal.SetTasks(tasks)
		if w.isCompactionDue() {
			t.Error("a compaction is due while the scheduler has the tasks")
		}

		w.journal.SetTasks(10)
		if !w.isCompactionDue() {
			t.Error("no compaction is due after the tasks were forgotten")
		}
	}
}

func TestCodec_HistoryEventWithoutCause(t *testing.T) {
	old := unknownValue("\x84\xa6number\x07\xa4time\xd6\xff\x3b\x9a\xca\x00\xa4type\xabworker-died\xa4text\xa4gone")
	files := stored(t, &record.Put{Table: "history-event", Key: "7", Value: old}, &record.Data{}, &record.Data{})
	e, _ := record.HistoryEvents.Get(recovered(t, files).State, "7")
	if e.Number != 7 || e.Time.Unix() != 1e9 || e.Type != "worker-died" || e.Text != "gone" || e.Cause != "" {
		t.Errorf("got %+v", e)
	}
}
