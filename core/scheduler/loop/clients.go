package loop

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/shorten"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Client is a registered client. Clients that can reconnect are kept for a grace period
// after losing their connection.
type Client struct {
	id             string
	Program        string // description of the client's process, if provided
	GDask          bool
	out            batchedSend
	Conn           *wire.Conn // nil while disconnected
	removed        bool       // messages to it are dropped
	closeSent      bool       // notified of shutdown, so it will not reconnect
	disconnectedAt time.Time  // valid while Conn is nil
	restored       bool       // restored from the previous scheduler and not yet reconnected
	Versions       wire.Opaque
	host           string // peer host of the latest connection
	taskWorker     string // if the client was created inside a task, the worker running that task
	weight         float64
	lastSeen       *atomic.Int64   // arrival time of the last message, in Unix nanoseconds
	missesEvents   bool            // reading too slowly, so events are dropped
	warned         map[string]bool // subjects of the warnings it has received
	smallResults   bool            // Python client that accepts results inlined in Python workers' reports
	resumption
	busyPeer
}

// comesBack reports whether the client reconnects after a connection failure and expects
// its tasks to have kept running. Dask clients abandon their futures instead.
func (c *Client) comesBack() bool { return c.GDask || c.resumes }

// addClient registers a new client, or attaches a new connection to a known one.
func (l *Loop) addClient(m *wire.RegisterClient, c *wire.Conn) *Client {
	if old := l.Clients[m.Client]; old != nil {
		if old.GDask && c.Peer().GDask > 0 || old.resumes {
			l.resumeClient(old, c)
			l.describeClient(old, m) // a restarted scheduler knows only the ID
			return old
		}
		l.removeClient(old, "registered again")
	}
	client := &Client{id: m.Client, Conn: c, GDask: c.Peer().GDask > 0, Versions: m.Versions, host: comm.PeerHost(c.NetConn()), taskWorker: m.Worker}
	l.Clients[m.Client] = client
	l.Totals.ClientsAdded++
	l.describeClient(client, m)
	l.recordPeerEvent("add-client", "client", m.Client)
	NotifyPlugins(l, "add_client", func(p hook.ClientAdder) { p.AddClient(m.Client) })
	l.Log.Log(levelFor(m.Client), "client connected", "client", m.Client)
	return client
}

// maxProcessText is the length, in bytes, to which a client's process description is
// truncated.
const maxProcessText = 200

func (l *Loop) describeClient(client *Client, m *wire.RegisterClient) {
	client.Program = shorten.Name(m.Process, maxProcessText)
	client.weight = m.Weight
	l.Apply(state.AddClient{ID: m.Client, Program: client.Program, Weight: m.Weight})
	l.recordClient(client)
}

func (l *Loop) resumeClient(client *Client, c *wire.Conn) {
	if client.Conn != nil {
		_ = client.Conn.Close() // the client noticed the lost connection before we did
		l.addClientEvent(client, status.ClientBack, "lost its connection and reconnected")
	} else if !client.restored {
		l.addClientEvent(client, status.ClientBack, "reconnected after "+digits.Seconds(l.now.Sub(client.disconnectedAt).Seconds()))
	}
	client.Conn, client.disconnectedAt, client.host, client.restored = c, time.Time{}, comm.PeerHost(c.NetConn()), false
	client.out.stream, client.out.batch = nil, nil // the client will request the state of its keys again
	client.busyPeer = busyPeer{}
	l.Log.Info("client reconnected", "client", client.id)
}

// levelFor returns the log level for a client's connect and disconnect messages. Commands
// such as `gdask status` log at debug level, because monitoring tools run them
// constantly.
func levelFor(client string) hclog.Level {
	if isCommand(client) {
		return hclog.Debug
	}
	return hclog.Info
}

func isCommand(client string) bool {
	return strings.HasPrefix(client, "Client-"+status.CommandClient+"-")
}

// isProgram reports whether the client belongs to neither a command nor a task. It may be
// called from any goroutine.
func (c *Client) isProgram() bool {
	return !isCommand(c.id) && c.taskWorker == "" && !strings.HasPrefix(c.id, "Client-worker-")
}

// clientDisconnected removes a client that closed its connection. If the connection
// failed instead, the client is kept until the grace period expires.
func (l *Loop) clientDisconnected(id string, c *wire.Conn, closed bool) {
	client := l.Clients[id]
	if client == nil || client.Conn != c {
		return
	}
	client.Conn = nil
	l.WorkersChanged.Notify()
	if closed || client.closeSent || !client.comesBack() || l.options.ClientGrace < 0 {
		if !closed && !client.closeSent {
			l.addClientEvent(client, status.ClientLost, lostConnection+l.released(client))
		}
		l.removeClient(client, "closed")
		return
	}
	l.addClientEvent(client, status.ClientLost, lostConnection)
	client.disconnectedAt = l.now
	client.out.stream, client.out.batch = nil, nil
	level := hclog.Warn
	if l.endsWithWorker(client) {
		level = hclog.Debug
	}
	l.Log.Log(level, "client connection lost", "client", id, "kept for", l.options.ClientGrace)
}

// lostConnection names both causes, since the scheduler cannot tell them apart.
const lostConnection = "lost its connection, or exited without closing it"

// addClientEvent adds to the history what happened to a client's connection. It skips commands,
// and the clients of tasks, which disconnect whenever their worker exits.
func (l *Loop) addClientEvent(client *Client, t status.EventType, what string) {
	if client.isProgram() {
		l.Apply(state.Happened{Type: t, Text: "client " + cmp.Or(client.Program, client.id) + " " + what})
	}
}

// released describes the futures that removing the client will release, or returns "" if it has none.
func (l *Loop) released(client *Client) string {
	if n := len(l.Machine.Wants(client.id)); n > 0 {
		return "; released " + units.Count(n, "future")
	}
	return ""
}

// endsWithWorker reports whether the client was created inside a task whose worker is
// exiting or has exited, in which case losing its connection is expected.
func (l *Loop) endsWithWorker(client *Client) bool {
	w := l.Workers[client.taskWorker]
	return client.taskWorker != "" && (w == nil || w.closing || w.ExpectedExit)
}

func (l *Loop) removeClient(client *Client, reason string) {
	if client.Conn != nil {
		_ = client.Conn.Close()
		client.Conn = nil
	}
	client.removed = true
	client.out.drop()
	delete(l.Clients, client.id)
	l.Record(record.Clients.Delete(client.id))
	l.Totals.ClientsRemoved++
	l.Topics.unsubscribeAll(client.id)
	l.Apply(state.RemoveClient{ID: client.id})
	l.coordinate(coord.ClientGone{Client: client.id, Host: client.host})
	l.recordPeerEvent("remove-client", "client", client.id)
	l.Topics.peerLeft(client.id, l.now)
	NotifyPlugins(l, "remove_client", func(p hook.ClientRemover) { p.RemoveClient(client.id) })
	l.Log.Log(levelFor(client.id), "client removed", "client", client.id, "reason", reason)
}

// expireClient removes a client whose grace period has passed.
func (l *Loop) expireClient(client *Client) {
	if client.restored && levelFor(client.id) != hclog.Debug {
		l.ReportLoss(fmt.Sprintf("client %s did not reconnect within %v after the scheduler restarted, so its %s and any locks were released",
			cmp.Or(client.Program, client.id), l.clientGrace(client), units.Count(len(l.Machine.Wants(client.id)), "future")))
	} else if released := l.released(client); released != "" {
		l.addClientEvent(client, status.ClientLost, fmt.Sprintf("did not reconnect within %v%s", l.clientGrace(client), released))
	}
	l.removeClient(client, "did not reconnect in time")
}

// AwaitRecovered waits while any of the keys may be held by a worker that has not
// reconnected since the scheduler restarted. Callers would otherwise take the result for
// lost. It must not be called on the loop.
func (l *Loop) AwaitRecovered(ctx context.Context, keys []wire.Key) error {
	for l.Epoch.Number > 1 {
		waiting := false
		err := l.Read(ctx, func() {
			waiting = len(l.Machine.AbsentWorkers()) > 0 && slices.ContainsFunc(keys, func(k wire.Key) bool {
				s, known := l.Machine.State(k)
				return known && s == state.Released
			})
		})
		if err != nil || !waiting {
			return err
		}
		if wait.Sleep(ctx, 50*time.Millisecond) != nil { // the recovery has a time limit
			return context.Cause(ctx)
		}
	}
	return nil
}

// removeTaskClients removes the clients created by tasks on a lost worker. The tasks are
// rerun elsewhere.
func (l *Loop) removeTaskClients(worker string) {
	for _, client := range l.Clients {
		if client.taskWorker == worker {
			l.removeClient(client, "worker removed")
		}
	}
}

// AskClients sends a message to every gdask client and returns their IDs.
func (l *Loop) AskClients(newMessage func() wire.Msg) (ids []string) {
	for id, client := range l.Clients {
		if client.GDask {
			l.toClient(id, newMessage())
			ids = append(ids, id)
		}
	}
	return ids
}
