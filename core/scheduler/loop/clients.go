package loop

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Client is a registered client. One that comes back is kept for a grace period after it lost its connection.
type Client struct {
	id             string
	Program        string // describes its process; "" if it has not
	GDask          bool
	out            batchedSend
	Conn           *wire.Conn // nil while disconnected
	removed        bool       // messages for it are dropped
	closeSent      bool       // it knows that the scheduler closes and will not come back
	disconnectedAt time.Time  // valid while Conn is nil
	restored       bool       // it was a client of the scheduler before, and has not come back yet
	Versions       wire.Opaque
	host           string        // of the latest connection
	taskWorker     string        // for a client inside a task: the worker that runs the task
	lastSeen       *atomic.Int64 // when the last message arrived, in Unix nanoseconds
	missesEvents   bool          // it reads too slowly
	pythonWarned   bool          // it was warned that no worker runs Python
	smallResults   bool          // a Python client that reads the results which Python workers send with their reports
	resumption
}

// comesBack reports whether the client connects again when its connection breaks, and then expects that its tasks have gone on. Dask's own
// clients give up their futures.
func (c *Client) comesBack() bool { return c.GDask || c.resumes }

// addClient adds a client, or gives a known one its new connection.
func (l *Loop) addClient(m *wire.RegisterClient, c *wire.Conn) *Client {
	if old := l.Clients[m.Client]; old != nil {
		if old.GDask && c.Peer().GDask > 0 || old.resumes {
			l.resumeClient(old, c)
			l.describeClient(old, m) // a scheduler that was restarted knows only its ID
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

// maxProcessText is how many characters are kept of what a client says about its process.
const maxProcessText = 200

func (l *Loop) describeClient(client *Client, m *wire.RegisterClient) {
	client.Program = fmt.Sprintf("%.*s", maxProcessText, m.Process)
	l.Apply(state.AddClient{ID: m.Client, Program: client.Program})
}

func (l *Loop) resumeClient(client *Client, c *wire.Conn) {
	if client.Conn != nil {
		_ = client.Conn.Close() // the client has noticed the loss of the old connection first
	}
	client.Conn, client.disconnectedAt, client.host, client.restored = c, time.Time{}, comm.PeerHost(c.NetConn()), false
	client.out.stream, client.out.batch = nil, nil // the client asks again for the state of its keys
	l.Log.Info("client reconnected", "client", client.id)
}

// levelFor is the level of messages that a client comes and goes. Monitoring calls commands such as
// `gdask status` all the time.
func levelFor(client string) hclog.Level {
	if strings.HasPrefix(client, "Client-"+status.CommandClient+"-") {
		return hclog.Debug
	}
	return hclog.Info
}

// clientDisconnected removes a client that has closed its connection. After a failure it
// is removed only when the grace period is over.
func (l *Loop) clientDisconnected(id string, c *wire.Conn, closed bool) {
	client := l.Clients[id]
	if client == nil || client.Conn != c {
		return
	}
	client.Conn = nil
	l.WorkersChanged.Notify()
	if closed || client.closeSent || !client.comesBack() || l.options.ClientGrace < 0 {
		l.removeClient(client, "closed")
		return
	}
	client.disconnectedAt = l.now
	client.out.stream, client.out.batch = nil, nil
	level := hclog.Warn
	if l.endsWithWorker(client) {
		level = hclog.Debug
	}
	l.Log.Log(level, "client lost its connection", "client", id, "kept for", l.options.ClientGrace)
}

// endsWithWorker reports whether a client is inside a task whose worker ends or has ended. Then it is
// no wonder that its connection ends, too.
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
	l.Totals.ClientsRemoved++
	l.Topics.unsubscribeAll(client.id)
	l.Apply(state.RemoveClient{ID: client.id})
	l.coordinate(coord.ClientGone{Client: client.id, Host: client.host})
	l.recordPeerEvent("remove-client", "client", client.id)
	l.Topics.peerLeft(client.id, l.now)
	NotifyPlugins(l, "remove_client", func(p hook.ClientRemover) { p.RemoveClient(client.id) })
	l.Log.Log(levelFor(client.id), "client removed", "client", client.id, "reason", reason)
}

// removeTaskClients removes the clients of the tasks that ran on a lost worker. The
// tasks run again elsewhere.
func (l *Loop) removeTaskClients(worker string) {
	for _, client := range l.Clients {
		if client.taskWorker == worker {
			l.removeClient(client, "its worker is gone")
		}
	}
}

// AskClients sends a message to each gdask client and returns their IDs.
func (l *Loop) AskClients(newMessage func() wire.Msg) (ids []string) {
	for id, client := range l.Clients {
		if client.GDask {
			l.toClient(id, newMessage())
			ids = append(ids, id)
		}
	}
	return ids
}
