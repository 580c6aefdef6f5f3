package dashboard

import (
	"context"
	"encoding/json"
	"html/template"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// idleInterval is the time between snapshots on an idle cluster. Worker memory and
	// last-seen times still need refreshing.
	idleInterval = 10 * time.Second

	// keepAliveInterval is the maximum time between messages. Empty messages show the page
	// that the scheduler is responsive.
	keepAliveInterval = 2 * time.Second

	// maxLoopShare limits snapshots to 1/maxLoopShare of the loop's time, which matters
	// with 100,000 task groups.
	maxLoopShare = 25

	// maxLivePages is the maximum number of WebSocket connections. Additional pages poll
	// once per second.
	maxLivePages = 200
)

// live builds one snapshot per second, shared by all open pages. It does nothing while no
// page is open.
//
// Snapshots are pushed over WebSockets. Server-sent events would be simpler, but browsers
// allow only six HTTP/1.1 connections per server, so a seventh tab would never load.
type live struct {
	d       *Dashboard
	bounded bool // see newSnapshot

	buildLock chan struct{} // held while building a snapshot; guards the fields below
	current   *sharedSnapshot
	checked   int64 // Unix time at which current was last known to be fresh

	graph        json.RawMessage // see graphJSON
	graphExpires time.Time

	mu      sync.Mutex
	pages   int
	ctx     context.Context // cancelled when the dashboard closes
	cancel  context.CancelFunc
	serving sync.WaitGroup
}

// sharedSnapshot is an encoded snapshot. It is immutable.
type sharedSnapshot struct {
	text        []byte // JSON
	reasons     []status.Reason
	builtAt     time.Time
	minInterval time.Duration   // minimum time until the next snapshot
	workers     []status.Worker // all of them, by name
	runs        *streamRuns
	version     version
}

// version is compared between snapshots to detect activity.
type version struct {
	transitions, changes uint64
	clients              int
	working              bool
}

func newLive(d *Dashboard, bounded bool) *live {
	l := &live{d: d, bounded: bounded, buildLock: make(chan struct{}, 1)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// latest returns the snapshot for the current second.
func (l *live) latest(ctx context.Context) (*sharedSnapshot, error) {
	select {
	case l.buildLock <- struct{}{}:
		defer func() { <-l.buildLock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	now := time.Now()
	if s := l.current; s != nil && (l.checked == now.Unix() || now.Sub(s.builtAt) < s.minInterval) {
		return l.current, nil
	}

	v, err := l.version(ctx, now)
	if err != nil {
		return nil, err
	}

	if old := l.current; old == nil || v.working || v != old.version || now.Sub(old.builtAt) >= idleInterval {
		if err := l.renew(ctx, v, now); err != nil {
			return nil, err
		}
	}

	l.checked = now.Unix()
	return l.current, nil
}

func (l *live) version(ctx context.Context, now time.Time) (v version, err error) {
	const afterWork = 5 * time.Second // time for rates to drop to 0 and the diagnosis to catch up
	err = l.d.loop.Read(ctx, func() {
		m := l.d.loop.Machine()
		v = version{
			transitions: m.Transitions(),
			changes:     m.History().Changes() + m.History().MemoryChanges(),
			clients:     l.d.loop.Session().NumClients(),
			working:     now.Sub(m.History().LastWork()) < afterWork,
		}
	})
	return v, err
}

func (l *live) renew(ctx context.Context, v version, now time.Time) error {
	var runs uint64
	if l.current != nil {
		runs = l.current.runs.total
	}

	s, err := l.d.newSnapshot(ctx, runs, l.bounded)
	if err != nil {
		return err
	}

	text, err := json.Marshal(s)
	if err != nil {
		return err
	}

	l.current = &sharedSnapshot{
		text:        text,
		reasons:     s.Cluster.Reasons,
		builtAt:     now,
		minInterval: min(maxLoopShare*s.took, idleInterval),
		workers:     s.workers,
		runs:        s.runs,
		version:     v,
	}
	return nil
}

// livePage is the template data for a page rendered in the browser.
type livePage struct {
	View     string      // view name in ui/src/views.tsx
	Snapshot template.JS // initial snapshot, for instant rendering; empty if the scheduler is unresponsive
	Reasons  []status.Reason
}

func (l *live) page(view, title string) pageFunc {
	return func(ctx context.Context, _ pageRequest) (page, error) {
		data := livePage{View: view}
		if s, err := l.latest(ctx); err == nil {
			data.Snapshot = template.JS(s.text) //nolint:gosec // encoding/json escapes <
			data.Reasons = s.reasons
		}
		return page{template: "live", title: title, data: data}, nil
	}
}

// serve pushes snapshots to a page until either the page or the dashboard closes.
func (l *live) serve(w http.ResponseWriter, r *http.Request) {
	if !l.addPage() {
		http.Error(w, "too many open pages, or the scheduler is shutting down; poll json/snapshot.json instead",
			http.StatusServiceUnavailable)
		return
	}
	defer l.removePage()

	conn, buffered, _, err := ws.UpgradeHTTP(r, w)
	if err != nil { // UpgradeHTTP has already responded
		if conn != nil {
			_ = conn.Close()
		}
		return
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context())) // the connection is hijacked
	defer cancel()
	stop := context.AfterFunc(l.ctx, cancel) //nolint:contextcheck // also stop with the dashboard
	defer stop()

	context.AfterFunc(ctx, func() { _ = conn.Close() }) // unblocks reads and writes
	l.serving.Go(func() {
		defer cancel()
		awaitClose(buffered)
	})
	l.push(ctx, conn)
}

// awaitClose reads until the browser closes the WebSocket. Pages never send anything else.
func awaitClose(r io.Reader) {
	for {
		h, err := ws.ReadHeader(r)
		if err != nil || h.OpCode == ws.OpClose {
			return
		}
		if _, err := io.CopyN(io.Discard, r, h.Length); err != nil {
			return
		}
	}
}

func (l *live) push(ctx context.Context, conn net.Conn) {
	var sent *sharedSnapshot
	var sentAt time.Time
	for {
		s, err := l.latest(ctx)
		if err != nil {
			return
		}

		if s != sent || time.Since(sentAt) >= keepAliveInterval {
			text := s.text
			if s == sent {
				text = nil
			}
			if err := conn.SetWriteDeadline(time.Now().Add(2 * pageTimeout)); err != nil {
				return
			}
			if err := ws.WriteFrame(conn, ws.NewTextFrame(text)); err != nil {
				return
			}

			sent = s
			sentAt = time.Now()
		}

		nextSecond := time.Now().Truncate(time.Second).Add(time.Second)
		if err := wait.Sleep(ctx, time.Until(nextSecond)); err != nil {
			return
		}
	}
}

func (l *live) addPage() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.pages == maxLivePages || l.ctx.Err() != nil {
		return false
	}

	l.pages++
	l.serving.Add(1)
	return true
}

func (l *live) removePage() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pages--
	l.serving.Done()
}

// close closes all WebSockets. They are hijacked connections, so the HTTP server does not
// track them.
func (l *live) close() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.serving.Wait()
}
