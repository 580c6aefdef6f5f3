package statefile

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// savedState and the types below mirror version 1 of the state file. Gob matches their
// fields by name, so the names must not change. Fields that workers report again are omitted.
type savedState struct {
	Saved time.Time
	Loop  struct {
		Tasks struct {
			Workers   []savedWorker
			Failures  []savedFailure
			Platforms map[string][]string
		}
		Coordination savedCoordination
		Clients      []savedClient
	}
	Other savedRequests
	tasks []savedTask // in topological order
}

type savedWorker struct {
	Address, Name, Nanny string
	ServerID             string
	Runtimes             []string
}

func (w savedWorker) record() record.Worker {
	return record.Worker{Name: w.Name, Nanny: w.Nanny, ID: w.ServerID}
}

type savedClient struct {
	ID, Host, TaskWorker string
	Resumes              bool // a Python gdask.Client; the others are Go clients
	Received             int64
}

type savedTask struct {
	Definition struct {
		Key                  wire.Key
		RunSpec, Annotations record.Value
		Runtime, Program     string
		Dependencies         []wire.Key
		Retries              int
		Workers              []string
		AllowOther, Actor    bool
		Resources            map[string]float64
		Timeout              float64
	}
	PureData        bool
	Priority        [3]float64 // negated user priority, generation, order
	Clients         []string
	Lost, ActorHome string
	Replicas        int
	Failure         int // 1-based index into Failures; 0 if the task has not failed
	Suspicious      uint8
}

type savedFailure struct {
	Key                          wire.Key
	Exception, Traceback         record.Value
	ExceptionText, TracebackText string
	Deaths                       []struct{ WorkerDeath wire.WorkerDeath }
	KnownErrors                  []byte
}

type savedRequests struct {
	Data struct {
		Datasets []struct {
			Name wire.Key
			Data record.Value
			Keys []wire.Key
		}
		Metadata []record.Assignment
	}
	Workers struct {
		Plugins, DaskPlugins, NannyPlugins, DaskNannyPlugins []savedPlugin
		Programs                                             []struct {
			ID          string
			Executables []record.Executable
			Since       time.Time
			Clients     []string
		}
	}
	SchedulerPlugins []struct {
		Name    string
		Request record.Value
	}
}

type savedPlugin struct {
	Name, Program string
	Plugin        []byte
}

// records returns the journal records that add up to the same state.
func (s *savedState) records() (all []record.Record) {
	for _, w := range s.Loop.Tasks.Workers {
		if !slices.Equal(w.Runtimes, []string{"python"}) { // Dask workers do not return with their results
			all = append(all, record.Workers.Put(w.Address, w.record()))
		}
	}

	for _, c := range s.Loop.Clients {
		all = append(all, record.Clients.Put(c.ID, record.Client{
			Host:       c.Host,
			TaskWorker: c.TaskWorker,
			Go:         !c.Resumes,
			Resumes:    c.Resumes,
			Received:   c.Received,
		}))
	}

	for program, platforms := range s.Loop.Tasks.Platforms {
		all = append(all, record.Platforms.Put(program, platforms))
	}
	return slices.Concat(all, s.taskRecords(), s.Loop.Coordination.records(), s.Other.records())
}

func (s *savedState) taskRecords() []record.Record {
	data := &record.Data{}
	var graphs, changes []record.Record
	var graph *record.Graph
	for i := range s.tasks {
		t := &s.tasks[i]
		key := []wire.Key{t.Definition.Key}
		if t.PureData {
			data.Keys = append(data.Keys, key...)
		} else {
			if graph == nil || graph.Generation != t.Priority[1] {
				graph = &record.Graph{Generation: t.Priority[1]}
				graphs = append(graphs, graph)
			}
			graph.Tasks = append(graph.Tasks, t.definition())
		}

		for _, client := range t.Clients {
			changes = append(changes, &record.Want{Client: client, Keys: key})
		}

		if a := t.amendment(s.Loop.Tasks.Failures); a != nil {
			changes = append(changes, a)
		}
	}

	return slices.Concat([]record.Record{data}, graphs, changes)
}

func (t *savedTask) definition() wire.TaskDef {
	d := &t.Definition
	return wire.TaskDef{
		Key:          d.Key,
		RunSpec:      d.RunSpec.Opaque(),
		Runtime:      d.Runtime,
		Program:      d.Program,
		Dependencies: d.Dependencies,
		Priority:     -t.Priority[0],
		Order:        int64(t.Priority[2]),
		Retries:      d.Retries,
		Workers:      d.Workers,
		AllowOther:   d.AllowOther,
		Resources:    d.Resources,
		Actor:        d.Actor,
		Timeout:      d.Timeout,
		Annotations:  d.Annotations.Opaque(),
	}
}

// amendment returns what happened to the task after its definition, or nil if nothing did.
func (t *savedTask) amendment(failures []savedFailure) *record.Amend {
	d := &t.Definition
	a := record.Amendment{
		Retries:    d.Retries,
		Deaths:     int(t.Suspicious),
		Workers:    d.Workers,
		AllowOther: d.AllowOther,
		Replicas:   t.Replicas,
		ActorHome:  t.ActorHome,
		Lost:       t.Lost,
	}

	// The failure of a dependency reaches the task again during the recovery.
	if t.Failure > 0 && t.Failure <= len(failures) && (failures[t.Failure-1].Key == d.Key || t.Lost != "") {
		a.Failure = failures[t.Failure-1].record()
	}

	if a.Failure == nil && a.Deaths+a.Replicas == 0 && a.ActorHome == "" && a.Lost == "" {
		return nil
	}
	return &record.Amend{Key: d.Key, Amendment: a}
}

func (f *savedFailure) record() *record.Failure {
	r := &record.Failure{
		Origin:        f.Key,
		Exception:     f.Exception,
		Traceback:     f.Traceback,
		ExceptionText: f.ExceptionText,
		TracebackText: f.TracebackText,
		KnownErrors:   f.KnownErrors,
	}
	for _, d := range f.Deaths {
		b, _ := d.WorkerDeath.MarshalMsg(nil) // never fails
		r.Deaths = append(r.Deaths, b)
	}
	return r
}

func (s *savedRequests) records() (all []record.Record) {
	for _, d := range s.Data.Datasets {
		all = append(all, record.Datasets.Put(string(d.Name), record.Dataset{Data: d.Data, Keys: d.Keys}))
	}

	for _, a := range s.Data.Metadata {
		all = append(all, record.Metadata.Put(a.Key(), a))
	}

	addPlugins := func(table record.Table[record.Plugin], plugins []savedPlugin) {
		for _, p := range plugins {
			all = append(all, table.Put(p.Name, record.Plugin{Program: p.Program, Plugin: p.Plugin}))
		}
	}
	addPlugins(record.GoWorkerPlugins, s.Workers.Plugins)
	addPlugins(record.PythonWorkerPlugins, s.Workers.DaskPlugins)
	addPlugins(record.GoNannyPlugins, s.Workers.NannyPlugins)
	addPlugins(record.PythonNannyPlugins, s.Workers.DaskNannyPlugins)

	for _, p := range s.Workers.Programs {
		all = append(all, record.Programs.Put(p.ID, record.Program{
			Executables: p.Executables,
			Since:       p.Since,
			Clients:     p.Clients,
		}))
	}

	for _, p := range s.SchedulerPlugins {
		all = append(all, record.SchedulerPlugins.Put(p.Name, p.Request))
	}

	return all
}
