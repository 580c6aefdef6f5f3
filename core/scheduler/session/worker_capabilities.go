package session

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

// This file reads what a peer can do from its registration. It is the only place that knows how earlier releases,
// which announce less, can be recognized.

// CapabilitiesOf returns the capabilities of a registering worker.
func CapabilitiesOf(m *wire.RegisterWorker, from Origin) state.Capabilities {
	announced := announcedCapabilities(m)
	return state.Capabilities{
		GDask:             from.GDask,
		Generations:       from.GDask && hasField(m, wire.WorkerTracksGenerations),
		ReportsStarts:     hasField(m, wire.WorkerReportsStarts),
		ReportsEpoch:      slices.Contains(announced, wire.ReportsEpoch),
		RunsBatches:       hasField(m, wire.WorkerRunsBatches),
		RunsAlone:         hasField(m, "gdask_runs_alone"),
		Isolates:          slices.Contains(announced, wire.Isolates),
		WantsOrigins:      hasField(m, wire.WorkerWantsOrigins),
		KeepsParts:        hasField(m, specparts.Capability),
		Environments:      m.Environments,
		DownloadsAhead:    slices.Contains(announced, wire.DownloadsAhead),
		Rebinds:           slices.Contains(announced, wire.Rebinds),
		ChecksRoom:        slices.Contains(announced, delivery.CheckRoomOp),
		EnforcesPythonBan: slices.Contains(announced, wire.EnforcesPythonBan),

		ReportsAbandonedRuns: slices.Contains(announced, wire.ReportsAbandonedRuns),
	}
}

// announcedCapabilities returns the capability names in a registration, or infers them for an earlier release.
func announcedCapabilities(m *wire.RegisterWorker) []string {
	field, ok := m.Extra.Field(wire.WorkerCapabilities)
	if !ok {
		return legacyCapabilities(m)
	}

	var names []string
	elements, _ := message.Elements(field) // a malformed list announces nothing
	for _, e := range elements {
		names = append(names, e.Text())
	}
	return names
}

// legacyCapabilities returns what a worker of ddfad2f9 or e8ed144b would have announced. Each of these came with
// the same release as the field that stands for it here.
func legacyCapabilities(m *wire.RegisterWorker) (names []string) {
	if hasField(m, wire.WorkerRunsBatches) {
		names = append(names, wire.ReportsEpoch)
	}

	start, _ := m.Extra.Field(wire.WorkerPythonStart)
	if start.Text() == wire.PythonOnDemand {
		names = append(names, wire.EnforcesPythonBan)
	}
	return names
}

// hasField reports whether a registration's extra field has an entry, whatever its value.
func hasField(m *wire.RegisterWorker, name string) bool {
	_, ok := m.Extra.Field(name)
	return ok
}

// pythonStartOf returns why a new worker starts Python, or "" if it offers none.
func pythonStartOf(w *Worker) string {
	if !w.Runs(runtimes.Python) {
		return ""
	}
	if reported, ok := w.Registration.Extra.Field(wire.WorkerPythonStart); ok {
		return reported.Text()
	}
	return legacyPythonStart(w)
}

// legacyPythonStart is for Dask workers and those before e8ed144b. Starting on demand came with batches.
func legacyPythonStart(w *Worker) string {
	class, _ := w.Class()
	switch {
	case w.RunsBatches && !w.StartedPython():
		return wire.PythonOnDemand
	case class == "python" || (!w.RunsBatches && w.StartedPython()):
		return wire.PythonDedicated
	}
	return wire.PythonConfigured
}
