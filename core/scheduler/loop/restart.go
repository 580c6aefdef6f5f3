package loop

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// Saved is the state that the loop hands to the next scheduler in a planned restart.
// Later releases read it, so fields may be added but must never change meaning.
type Saved struct {
	Tasks        state.Saved
	Coordination coord.Saved
	Clients      []SavedClient
}

// SavedClient is a client that is expected to reconnect.
type SavedClient struct {
	ID, Host   string
	TaskWorker string // worker running the task that created the client, if any
	Resumes    bool   // the client is a Python gdask.Client
	Received   int64  // number of messages received from it
}

// Suspend stops the loop without terminating the session. Workers and clients receive
// their pending messages, are disconnected, and reconnect to the next scheduler. Nothing
// is processed afterward, so the returned state is final. Later messages and requests are
// never acknowledged, so peers will resend them.
func (l *Loop) Suspend(ctx context.Context) (saved Saved, err error) {
	restarts, err := wire.NewRequest(wire.RestartsOp)
	if err != nil {
		return saved, err
	}
	l.awaitRegistrations(ctx)
	var streams []*wire.Stream
	err = l.Do(ctx, func() {
		l.Flush()
		saved = l.save()
		for _, w := range l.Workers {
			streams = append(streams, w.out.stream)
			w.out.drop()
		}
		for _, c := range l.Clients {
			if c.comesBack() {
				c.out.add(restarts)
			}
			c.out.send()
			streams = append(streams, c.out.stream)
			c.out.drop()
		}
		for w := range l.statusWatchers {
			w.close()
		}
		l.suspended = true
		l.inbox.close()
	})
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var flushed sync.WaitGroup
	for _, st := range streams {
		if st != nil {
			flushed.Go(func() { _ = st.Close(ctx, false) }) // a stalled peer loses messages, as on a broken connection
		}
	}
	flushed.Wait()
	return saved, err
}

// awaitRegistrations waits for newly connected clients to finish registering, so that
// they can be notified of the restart.
func (l *Loop) awaitRegistrations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout/2)
	defer cancel()
	for registering := true; registering; {
		var changed <-chan struct{}
		registering = false
		err := l.Do(ctx, func() {
			changed = l.WorkersChanged.Next()
			for _, c := range l.Clients {
				registering = registering || c.Conn != nil && c.out.stream == nil
			}
		})
		if err != nil || !registering {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (l *Loop) save() Saved {
	// IDs that are not in l.Clients belong to datasets, queues and the like.
	comesBack := func(id string) bool { return l.Clients[id] == nil || l.Clients[id].comesBack() }
	s := Saved{Tasks: l.Machine.Save(comesBack), Coordination: l.coordination.machine.Save()}
	for id, c := range l.Clients {
		if c.comesBack() {
			s.Clients = append(s.Clients, SavedClient{ID: id, Host: c.host, TaskWorker: c.taskWorker, Resumes: c.resumes, Received: c.received})
		}
	}
	return s
}

// restoredGrace is the minimum time a client has to reconnect after a scheduler restart,
// regardless of the configured grace period.
const restoredGrace = 30 * time.Second

// clientGrace returns how long a disconnected client is kept.
func (l *Loop) clientGrace(c *Client) time.Duration {
	if c.restored {
		return max(l.options.ClientGrace, restoredGrace)
	}
	return l.options.ClientGrace
}

// Restore resumes from the state saved by the previous scheduler.
func (l *Loop) Restore(ctx context.Context, s Saved) error {
	return l.Do(ctx, func() {
		clients := map[string]bool{}
		for _, c := range s.Clients {
			clients[c.ID] = true
			l.Clients[c.ID] = &Client{
				id: c.ID, GDask: !c.Resumes, host: c.Host, taskWorker: c.TaskWorker, lastSeen: new(atomic.Int64), disconnectedAt: l.now, restored: true,
				resumption: resumption{resumes: c.Resumes, received: c.Received},
			}
			l.Apply(state.AddClient{ID: c.ID})
		}
		l.Apply(state.Restore{Saved: s.Tasks})
		l.coordinate(coord.Restore{Saved: s.Coordination, Clients: clients})
		l.releaseUnretained(s.Tasks.Tasks)
	})
}

// releaseUnretained releases tasks that a queue or variable was holding for a waiting
// caller. The caller will retry its request.
func (l *Loop) releaseUnretained(tasks []state.SavedTask) {
	for i := range tasks {
		for _, id := range tasks[i].Clients {
			k := tasks[i].Definition.Key
			if (strings.HasPrefix(id, "queue-") || strings.HasPrefix(id, "variable-")) && l.coordination.machine.Retained(id)[k] == 0 {
				l.Apply(state.ClientReleasesKeys{Client: id, Keys: []wire.Key{k}})
			}
		}
	}
}
