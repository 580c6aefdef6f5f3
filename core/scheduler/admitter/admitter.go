// Package admitter asks a scheduler's admission plugins about requests.
//
// It runs on the goroutine that has read a request, before anything reaches the loop. So the loop never waits
// for a plugin, one connection's messages keep their order, and the journal has only what was admitted, as it was changed.
//
// # What a plugin sees
//
// Each request is summarized:
//
//   - Tasks: their prefixes, annotations, settings and counts, without code or data.
//   - Batches: the command, without items or environment variables.
//   - Actors: their creation, but not their method calls.
//   - run, run_on_scheduler and graphs that Dask's client has pickled: only the request, before
//     anything is unpickled.
//   - Uploads and Dask plugins: their name and size.
//   - Programs and Python environments: the offer of a new one.
//   - Scattered values: their count and size.
//   - Workers that join: the name, classes and resources that they claim.
//
// A request separates what the scheduler has verified, such as a certificate's name or a local account,
// from what the peer claims, such as its client name and annotations. Everyone who uses the token looks
// the same. Code that has been admitted to the scheduler's own Python is not asked about again.
package admitter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// skipAfterTimeout is how long a connection does not ask a plugin that has left it waiting twice in a row, which
	// is once more after its replacement. Otherwise each message that has queued up meanwhile would wait for the whole timeout.
	skipAfterTimeout = time.Second

	// repeatAfter is how long a decision is not recorded again. A loop of submissions causes the same one each time.
	repeatAfter = time.Minute

	maxRecent = 1000 // decisions that are remembered for that
	maxReason = 2000 // bytes
)

// Admitter holds a scheduler's admission plugins. It is safe for concurrent use.
type Admitter struct {
	stages atomic.Pointer[[]admission.Stage] // replaced by a reload
	record func(status.Event)                // adds an event to the history without blocking

	mu     sync.Mutex
	recent map[status.Event]time.Time // when each was last recorded
}

// New returns an Admitter, which may have no stages.
func New(stages []admission.Stage, record func(status.Event)) *Admitter {
	a := &Admitter{record: record, recent: map[status.Event]time.Time{}}
	a.SetStages(stages)
	return a
}

// SetStages replaces the stages. Each request is decided by one list, never by parts of two.
func (a *Admitter) SetStages(stages []admission.Stage) { a.stages.Store(&stages) }

// IsActive reports whether there are any stages.
func (a *Admitter) IsActive() bool { return len(*a.stages.Load()) > 0 }

// Peer asks on behalf of one connection. It belongs to the goroutine that reads it.
type Peer struct {
	admitter      *Admitter
	authenticated admission.Authenticated
	description   string             // for the history
	timedOut      map[int]timeouts   // by stage, since its last answer
	stages        *[]admission.Stage // those that decided its latest request
	mayUnpickle   bool               // those stages have accepted a request of kind admission.PickledGraph
}

// MayUnpickle reports whether the current stages have accepted the peer's pickled graphs.
func (p *Peer) MayUnpickle() bool { return p.mayUnpickle && !p.isOutdated() }

func (p *Peer) isOutdated() bool { return p.stages != p.admitter.stages.Load() }

type timeouts struct {
	count int
	last  time.Time
}

// Outcome is an accepted request.
type Outcome struct {
	Groups []*admission.Group // with their final settings
	Notes  []string           // for each group, what the plugins have changed, or ""
}

// Admit asks each plugin in turn. The error is an *admission.Error, unless ctx is done.
func (p *Peer) Admit(ctx context.Context, r *admission.Request) (Outcome, error) {
	r.Sender.Authenticated = p.authenticated
	notes := make([]string, len(r.Groups))

	if p.isOutdated() {
		p.stages = p.admitter.stages.Load()
		p.mayUnpickle = false
		clear(p.timedOut)
	}

	original := r
	for i := range *p.stages {
		stage := &(*p.stages)[i]
		changed, err := p.ask(ctx, i, r)
		if ctx.Err() != nil { // the scheduler is stopping, and its plugins with it; that is no decision
			return Outcome{}, context.Cause(ctx)
		}

		if err != nil {
			refusal := refusalOf(stage.Name, err)
			if refusal.Unavailable && p.isOutdated() { // a reload has stopped the plugin during the call
				return p.Admit(ctx, original)
			}
			if !refusal.Unavailable || !stage.AcceptOnFailure {
				p.record(r, status.AdmissionRejected, subjectOf(r)+": "+refusal.Error())
				return Outcome{}, refusal
			}

			p.record(r, status.AdmissionSkipped,
				fmt.Sprintf("%s: accepted although admission plugin %s could not decide: %s", subjectOf(r), stage.Name, refusal.Reason))
			continue
		}

		p.noteChanges(stage.Name, r, changed, notes)
		r = changed
	}

	p.mayUnpickle = p.mayUnpickle || r.Kind == admission.PickledGraph
	return Outcome{Groups: r.Groups, Notes: notes}, nil
}

// ask returns a copy of r with one plugin's changes.
func (p *Peer) ask(ctx context.Context, i int, r *admission.Request) (*admission.Request, error) {
	stage := &(*p.stages)[i]
	timeout := cmp.Or(stage.Timeout, admission.DefaultTimeout)
	earlier := p.timedOut[i]
	if earlier.count > 1 && time.Since(earlier.last) < skipAfterTimeout {
		return nil, fmt.Errorf("it did not answer the previous requests within %v", timeout)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	asked := r.Clone() // a plugin in this process may still use it after a timeout
	err := hook.Guard(ctx, "the call", func(ctx context.Context) error { return stage.Plugin.Admit(ctx, asked) })

	_, isRejection := errors.AsType[*admission.Error](err)
	if err != nil && !isRejection && ctx.Err() != nil {
		p.timedOut[i] = timeouts{earlier.count + 1, time.Now()}
		return nil, fmt.Errorf("it did not answer within %v", timeout)
	}

	delete(p.timedOut, i)
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err) // without Guard's name for the call
	}
	return withSettings(r, asked.Groups)
}

// refusalOf returns the user's error for a plugin's rejection or failure.
func refusalOf(plugin string, err error) *admission.Error {
	rejection, isRejection := errors.AsType[*admission.Error](err)
	if !isRejection {
		rejection = &admission.Error{Reason: err.Error(), Unavailable: true}
	}

	reason := textutil.Shorten(cmp.Or(rejection.Reason, "no reason given"), maxReason)
	return &admission.Error{Plugin: plugin, Reason: reason, Unavailable: rejection.Unavailable}
}

// maxRecordedGroups limits the events that one request adds to the history.
const maxRecordedGroups = 5

// noteChanges adds a plugin's changes to the notes of the groups, and to the history.
func (p *Peer) noteChanges(plugin string, before, after *admission.Request, notes []string) {
	recorded := 0
	for i, g := range before.Groups {
		changes := describeChanges(&g.Settings, &after.Groups[i].Settings)
		if changes == "" {
			continue
		}

		note := fmt.Sprintf("admission plugin %s changed %s", plugin, changes)
		notes[i] = strings.TrimPrefix(notes[i]+"; "+note, "; ")
		if recorded < maxRecordedGroups {
			p.record(before, status.AdmissionChanged, fmt.Sprintf("%s with %.100s: %s", before.Kind, g.Prefix, note))
			recorded++
		}
	}
}

// subjectOf names a request in the history. It has no counts or keys, so that repeated decisions are equal.
func subjectOf(r *admission.Request) string {
	switch {
	case r.Worker != nil:
		return fmt.Sprintf("worker %.100s", r.Worker.Name)
	case len(r.Groups) > 1:
		return fmt.Sprintf("%s with %.100s and other tasks", r.Kind, r.Groups[0].Prefix)
	case len(r.Groups) == 1:
		return fmt.Sprintf("%s with %.100s", r.Kind, r.Groups[0].Prefix)
	case r.Name != "":
		return fmt.Sprintf("%s %.100s", r.Kind, r.Name)
	}
	return string(r.Kind)
}

func (p *Peer) record(r *admission.Request, t status.EventType, text string) {
	by := p.description
	if claimed := cmp.Or(r.Sender.Claimed.Process, r.Sender.Claimed.Client); claimed != "" {
		by = textutil.Shorten(claimed, 200) + ", " + by
	}

	e := status.Event{Type: t, By: by, Text: text}
	isDue := p.admitter.noteEvent(e)
	if isDue {
		p.admitter.record(e)
	}
}

// noteEvent reports whether an event is due to be recorded, and assumes that it will be.
func (a *Admitter) noteEvent(e status.Event) (isDue bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if at, ok := a.recent[e]; ok && time.Since(at) < repeatAfter {
		return false
	}
	if len(a.recent) >= maxRecent {
		clear(a.recent)
	}
	a.recent[e] = time.Now()
	return true
}
