package uploads

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// journaled is a catalog with the journal that its successors read.
type journaled struct {
	Catalog
	saved record.State
}

// restart compacts the journal, and recovers from it in the next epoch.
func (j *journaled) restart(previous record.Session) {
	j.saved.Apply(j.TakeRecords()...)
	snapshot := j.saved.Records()
	next := epoch(max(j.epoch.Number, 1) + 1)

	*j = journaled{}
	j.saved.Apply(snapshot...)
	j.Recover(&j.saved, next, time.Now(), previous)
}

func epoch(number int64) wire.Epoch { return wire.Epoch{Cluster: "cluster", Number: number} }

func (j *journaled) addPlugin(role Role, name string) {
	j.Register(time.Now(), &Upload{ID: ID{Role: role, Name: name}})
}

// addPythonFile registers both plugins of Client.upload_file.
func (j *journaled) addPythonFile(path string) {
	name := path + "6e4c449a-20f0-41af-9405-cc58d9c4a3b8"
	plugin := msgp.AppendBytes(nil, []byte("distributed.diagnostics.plugin UploadFile"))
	request := append(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "plugin"), plugin...)

	j.Register(time.Now(), ForScheduler(name, record.Value{Raw: request}))
	j.Register(time.Now(), &Upload{ID: ID{Role: Worker, Name: name}, Plugin: record.Plugin{Plugin: plugin}})
}

func wantUploads(t *testing.T, list []*Upload, want ...string) {
	t.Helper()

	var got []string
	for _, u := range Describe(time.Now(), list) {
		got = append(got, u.State+" "+u.Kind+" "+cmp.Or(u.File, u.Name))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCatalog_RecognizesReturningPeers(t *testing.T) {
	var j journaled
	j.addPlugin(Worker, "p")
	j.restart(record.Session{
		Clients: []string{"old"},
		Workers: map[string]record.Worker{"a": {ID: "id", Pid: 7}, "no-id": {Pid: 7}},
	})
	j.restart(record.Session{Clients: []string{"later"}})

	for name, c := range map[string]struct {
		peer Peer
		want bool
	}{
		"client":                    {Peer{Client: "old"}, true},
		"client of a later session": {Peer{Client: "later"}, false},
		"worker":                    {Peer{Address: "a", ID: "id"}, true},
		"reused address and PID":    {Peer{Address: "a", ID: "other", Pid: 7}, false},
		"unlisted worker":           {Peer{Address: "b", ReportsEpoch: true, LastEpoch: epoch(1)}, true},
		"worker of a later session": {Peer{Address: "no-id", Pid: 7, ReportsEpoch: true, LastEpoch: epoch(2)}, false},
		"worker of another cluster": {
			Peer{Address: "b", ReportsEpoch: true, LastEpoch: wire.Epoch{Cluster: "other", Number: 1}},
			false,
		},
		"no stored ID, new worker":    {Peer{Address: "no-id", Pid: 7, ReportsEpoch: true}, false},
		"no stored ID, Dask worker":   {Peer{Address: "no-id", Pid: 7}, true},
		"no stored ID, other process": {Peer{Address: "no-id", Pid: 8}, false},
	} {
		got := len(j.AwaitedBy(c.peer)) > 0
		if got != c.want {
			t.Errorf("%s: survived = %v", name, got)
		}
	}
}

func TestCatalog_ReturningPeerEnablesOnlyItsSession(t *testing.T) {
	var j journaled
	j.addPlugin(Nanny, "old")
	j.restart(record.Session{Clients: []string{"dead"}})
	j.StopExpecting()
	j.addPlugin(Scheduler, "new")
	j.restart(record.Session{Clients: []string{"alive"}})

	j.Enable(j.AwaitedBy(Peer{Client: "alive"}))
	wantUploads(t, j.All(), "disabled nanny-plugin old", "active scheduler-plugin new")
	if j.ExpectsReturningPeers() {
		t.Error("the dead client is awaited a second time")
	}
}

func TestCatalog_RegistrationReplacesDisabledUploads(t *testing.T) {
	var j journaled
	j.addPlugin(Worker, "p")
	j.addPythonFile("old/rates.py")
	j.addPythonFile("other.py")
	j.restart(record.Session{})

	j.addPlugin(Worker, "p")
	j.addPythonFile(`new\rates.py`)
	wantUploads(t, j.All(), "disabled file other.py", "active worker-plugin p", "active file rates.py")

	j.restart(record.Session{})
	wantUploads(t, j.All(), "disabled file other.py", "disabled worker-plugin p", "disabled file rates.py")
}

func TestCatalog_KeepsTheAgeAcrossRestarts(t *testing.T) {
	var j journaled
	yesterday := time.Now().Add(-24 * time.Hour)
	j.saved.Apply(record.GoWorkerPlugins.Put("without a time", record.Plugin{}))
	j.Recover(&j.saved, epoch(2), yesterday, record.Session{})
	j.restart(record.Session{})

	got := Describe(time.Now(), j.All())[0]
	if !got.Registered.Equal(yesterday) {
		t.Errorf("got %+v", got)
	}
}

func TestCatalog_Select(t *testing.T) {
	var j journaled
	j.addPythonFile("lib/rates.py")
	j.restart(record.Session{})
	j.addPlugin(Worker, "p")
	j.addPlugin(Nanny, "p")

	for want, selection := range map[string]status.UploadSelection{
		"disabled file rates.py": {Disabled: true},
		"active nanny-plugin p":  {Names: []string{"p"}, Kind: "nanny-plugin"},
	} {
		selected, _ := j.Select(selection)
		wantUploads(t, selected, want)
	}

	for _, selection := range []status.UploadSelection{{Names: []string{"p", "typo"}}, {Names: []string{""}}, {Kind: "typo"}} {
		_, err := j.Select(selection)
		if err == nil {
			t.Errorf("%+v was accepted", selection)
		}
	}
}

func TestCatalog_EnvironmentsKeepTheirPluginsApart(t *testing.T) {
	var j journaled
	for _, environment := range []string{"", "a", "b"} {
		j.Register(time.Now(), &Upload{ID: ID{Role: Worker, Name: "x/p", Environment: environment}})
	}

	inA := func(id ID) bool { return id.Environment == "a" }
	j.Assign("worker", inA)
	j.Remove(ID{Role: Worker, Name: "x/p", Environment: "b"})
	j.restart(record.Session{Clients: []string{"alive"}})
	j.Enable(j.Disabled())

	wantUploads(t, j.All(), "active worker-plugin x/p", "active worker-plugin x/p")
	if stale, missing := j.Difference("worker", inA); len(stale)+len(missing) > 0 {
		t.Errorf("the worker must remove %v and install %v", stale, missing)
	}
	if _, missing := j.Difference("new worker", inA); len(missing) != 1 {
		t.Errorf("a new worker must install %v", missing)
	}
	if own := record.PythonWorkerPlugins.All(&j.saved); len(own) != 1 {
		t.Errorf("an earlier release would install %v", own)
	}
}
