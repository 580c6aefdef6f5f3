package loop

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// survivorTimeout is how long new workers and programs wait for a survivor after a restart.
	// It covers several of a worker's attempts to reconnect.
	survivorTimeout = 3 * time.Second
	// installTimeout is how long programs and recovered tasks wait for uploads to be installed.
	// It is shorter than the silence after which a client gives up on its connection.
	installTimeout = 20 * time.Second
)

// uploadState keeps tasks from running without the uploads that they may need, while it is
// unknown whether the previous session has survivors.
type uploadState struct {
	Uploads uploads.Catalog

	survivorDeadline time.Time
	installDeadline  time.Time
	installations    int  // in progress
	newWorkers       gate // shut until a survivor has returned, or survivorDeadline
	programs         gate // also shut during installations
	sharedResults    sharedResults
}

// gate makes goroutines wait while it is shut. The zero value is open.
type gate struct{ opened chan struct{} }

func (g *gate) isShut() bool { return g.opened != nil }

func (g *gate) setShut(shut bool) {
	switch {
	case shut && !g.isShut():
		g.opened = make(chan struct{})
	case !shut && g.isShut():
		close(g.opened)
		g.opened = nil
	}
}

// pass waits at a copy of a gate. Ticks open the gates at their deadlines.
func (l *Loop) pass(g gate) {
	if !g.isShut() {
		return
	}
	select {
	case <-g.opened:
	case <-l.ctx.Done():
	}
}

// recoverUploads loads the uploads, and returns those that unfinished tasks need now.
func (l *Loop) recoverUploads(r journal.Recovered, otherWorkers map[string]record.Worker) []*uploads.Upload {
	previous := record.Session{Workers: map[string]record.Worker{}}
	maps.Copy(previous.Workers, otherWorkers)
	for _, e := range record.Workers.All(r.State) {
		previous.Workers[e.Key] = e.Value
	}
	for _, e := range record.Clients.All(r.State) {
		if !isCommand(e.Key) {
			previous.Clients = append(previous.Clients, e.Key)
		}
	}

	unfinished := l.recoverSharedResults(r.State)
	wereActive := l.Uploads.Recover(r.State, l.Epoch, r.Last, previous)
	if len(l.Uploads.All()) == 0 {
		return nil
	}
	l.survivorDeadline = l.now.Add(survivorTimeout)
	l.newWorkers.setShut(true)
	l.programs.setShut(true)

	if unfinished || l.hasUnfinishedBatches() {
		return wereActive
	}
	return nil
}

// WorkerPeer describes a registering worker to the catalog of uploads.
func WorkerPeer(m *wire.RegisterWorker) uploads.Peer {
	p := uploads.Peer{Address: m.Address, ID: m.ServerID, Pid: m.Pid}
	_, p.ReportsEpoch = m.Extra.Field(wire.WorkerRunsBatches) // the same release added both

	field, ok := m.Extra.Field(lastEpochField)
	if ok {
		_ = wire.DecodeBody(field, &p.LastEpoch) // an invalid epoch matches no session
	}
	return p
}

// AwaitSurvivors delays a new worker or nanny just after a restart, so that it starts with
// the uploads that a survivor is about to enable. It must not be called on the loop.
func (l *Loop) AwaitSurvivors() {
	var g gate
	_ = l.Read(l.ctx, func() { g = l.newWorkers }) // if the loop has stopped, the registration fails too
	l.pass(g)
}

// AdmitNewWorkers ends the wait for survivors, unless some are still expected.
func (l *Loop) AdmitNewWorkers() {
	if !l.newWorkers.isShut() || l.Uploads.ExpectsSurvivors() {
		return
	}
	l.newWorkers.setShut(false)
	l.updateUploadHolds()

	warning := l.disabledUploadsWarning()
	if warning != "" {
		l.Log.Warn(warning)
	}
}

// BeginInstallation holds back recovered tasks and connecting programs until EndInstallation.
// It returns the addresses of the workers and nannies that have registered so far.
func (l *Loop) BeginInstallation() map[string]bool {
	l.installations++
	l.installDeadline = l.now.Add(installTimeout)
	l.updateUploadHolds()

	registered := map[string]bool{}
	for _, w := range l.Workers {
		registered[w.Address] = true
		registered[w.Nanny] = true
	}
	for address := range l.startingNannies {
		registered[address] = true
	}
	return registered
}

// EndInstallation also retries the recovered datasets that failed without the uploads, since
// no program is left to do that.
func (l *Loop) EndInstallation() {
	l.installations--
	l.retrySharedResults()
	l.updateUploadHolds()
}

// tickUploads enforces the deadlines. The gap is the time since the previous tick.
func (l *Loop) tickUploads(gap time.Duration) {
	l.survivorDeadline = l.survivorDeadline.Add(suspendedFor(gap))
	if l.newWorkers.isShut() && l.now.After(l.survivorDeadline) {
		l.Uploads.StopExpecting()
		l.AdmitNewWorkers()
	}
	l.updateUploadHolds()
}

func (l *Loop) updateUploadHolds() {
	installing := l.installations > 0 && l.now.Before(l.installDeadline)
	l.programs.setShut(installing || l.newWorkers.isShut())

	if l.Machine.Recovering() {
		l.Apply(state.HoldRecovery{Hold: l.programs.isShut() || l.awaitsProgramWithUploads()})
	}
}

// awaitsProgramWithUploads reports whether a program may still return to tasks that need
// disabled uploads. Its grace period bounds the wait.
func (l *Loop) awaitsProgramWithUploads() bool {
	for id, c := range l.Clients {
		if c.restored && len(l.Uploads.AwaitedBy(uploads.Peer{Client: id})) > 0 {
			return true
		}
	}
	return false
}

// warnOfDisabledUploads is called when a client subscribes to a topic. A warning that arrived
// before the subscription would be dropped.
func (l *Loop) warnOfDisabledUploads(c *Client, topic string) {
	if topic != "warn" || !c.isProgram() {
		return
	}

	warning := l.disabledUploadsWarning()
	if warning != "" {
		l.warnOnce(c, status.DisabledUploads, warning)
	}
}

// UploadReasons reports disabled uploads for the cluster's status. They are no fault, so they
// do not fail health checks.
func (l *Loop) UploadReasons() []status.Reason {
	warning := l.disabledUploadsWarning()
	if warning == "" {
		return nil
	}
	return []status.Reason{status.NewReason(status.DisabledUploads, status.Note, "%v", warning)}
}

func (l *Loop) disabledUploadsWarning() string {
	var names []string
	for _, u := range uploads.Describe(l.now, l.Uploads.Disabled()) {
		names = append(names, fmt.Sprintf("%.80s (%s old)", cmp.Or(u.File, u.Name), units.FormatSeconds(u.AgeSeconds)))
	}
	if len(names) == 0 {
		return ""
	}
	return "uploaded files and plugins of an earlier session are disabled: " + someOf(names) +
		"; apply them with `gdask uploads enable --disabled`, or delete them with `gdask uploads remove --disabled`"
}
