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
	// idleInterval is the time between two snapshots while nothing happens. They still have the memory of workers, and their silence.
	idleInterval = 10 * time.Second
	// aliveInterval is the longest time without a message. Empty ones tell a page that the scheduler answers.
	aliveInterval = 2 * time.Second
	// maxLoopShare limits the time that snapshots take from scheduling, as with 100,000 kinds of tasks: one part in so many.
	maxLoopShare = 25
	// maxLivePages is how many pages may have a websocket. Others ask each second.
	maxLivePages = 200
)

// live makes one snapshot a second for all open pages, and none while no page is open.
//
// Pages get them by websockets. Server-sent events would be simpler, but browsers open only six connections of HTTP/1.1 to one
// server, so that the seventh tab would never load.
type live struct {
	d *Dashboard

	making  chan struct{} // has an element while somebody makes a snapshot; guards the fields below
	current *sharedSnapshot
	checked int64 // Unix second in which current was found to be up to date

	mu      sync.Mutex
	pages   int
	ctx     context.Context // ends when the dashboard closes
	cancel  context.CancelFunc
	serving sync.WaitGroup
}

// sharedSnapshot does not change.
type sharedSnapshot struct {
	text    []byte // JSON
	reasons []status.Reason
	made    time.Time
	pause   time.Duration // until the next one, at least
	runs    uint64        // number of all so far
	version version
}

// version differs between two moments if something has happened.
type version struct {
	transitions, changes uint64
	clients              int
	working              bool
}

func newLive(d *Dashboard) *live {
	l := &live{d: d, making: make(chan struct{}, 1)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// latest returns the snapshot of this second.
func (l *live) latest(ctx context.Context) (*sharedSnapshot, error) {
	select {
	case l.making <- struct{}{}:
		defer func() { <-l.making }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	now := time.Now()
	if s := l.current; s != nil && (l.checked == now.Unix() || now.Sub(s.made) < s.pause) {
		return l.current, nil
	}
	v, err := l.version(ctx, now)
	if err != nil {
		return nil, err
	}
	if old := l.current; old == nil || v.working || v != old.version || now.Sub(old.made) >= idleInterval {
		if err := l.renew(ctx, v, now); err != nil {
			return nil, err
		}
	}
	l.checked = now.Unix()
	return l.current, nil
}

func (l *live) version(ctx context.Context, now time.Time) (v version, err error) {
	const afterWork = 5 * time.Second // until rates have fallen to 0, and the reasons say that the work has ended
	err = l.d.loop.Read(ctx, func() {
		m := l.d.loop.Machine
		v = version{m.Transitions(), m.History().Changes(), len(l.d.loop.Clients), now.Sub(m.History().LastWork()) < afterWork}
	})
	return v, err
}

func (l *live) renew(ctx context.Context, v version, now time.Time) error {
	var runs uint64
	if l.current != nil {
		runs = l.current.runs
	}
	s, err := l.d.newSnapshot(ctx, runs)
	if err != nil {
		return err
	}
	text, err := json.Marshal(s)
	if err == nil {
		l.current = &sharedSnapshot{text, s.Cluster.Reasons, now, min(maxLoopShare*s.took, idleInterval), s.Stream.Total, v}
	}
	return err
}

// livePage is the data of a page that its script draws.
type livePage struct {
	View     string      // a name in ui/src/views.tsx
	Snapshot template.JS // the first one, so that the page is there at once; "" when the scheduler does not answer
	Reasons  []status.Reason
}

func (l *live) page(view, title string) pageMaker {
	return func(ctx context.Context, _ pageRequest) (page, error) {
		data := livePage{View: view}
		if s, err := l.latest(ctx); err == nil {
			data.Snapshot, data.Reasons = template.JS(s.text), s.reasons //nolint:gosec // encoding/json escapes <
		}
		return page{"live", title, data}, nil
	}
}

// serve pushes snapshots to one page until that or the dashboard closes.
func (l *live) serve(w http.ResponseWriter, r *http.Request) {
	if !l.addPage() {
		http.Error(w, "too many pages are open, or the scheduler closes; ask for json/snapshot.json", http.StatusServiceUnavailable)
		return
	}
	defer l.removePage()
	conn, buffered, _, err := ws.UpgradeHTTP(r, w)
	if err != nil { // it has been answered
		if conn != nil {
			_ = conn.Close()
		}
		return
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context())) // the server no longer watches the connection
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()            //nolint:contextcheck // it ends with the dashboard, too
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends reads and writes
	l.serving.Go(func() {
		defer cancel()
		awaitClose(buffered)
	})
	l.push(ctx, conn)
}

// awaitClose reads until the browser closes the websocket. Pages send nothing else.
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
		if s != sent || time.Since(sentAt) >= aliveInterval {
			text := s.text
			if s == sent {
				text = nil
			}
			if conn.SetWriteDeadline(time.Now().Add(2*pageTimeout)) != nil || ws.WriteFrame(conn, ws.NewTextFrame(text)) != nil {
				return
			}
			sent, sentAt = s, time.Now()
		}
		if wait.Sleep(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second))) != nil {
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

// close ends all websockets, which the HTTP server no longer knows.
func (l *live) close() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.serving.Wait()
}
