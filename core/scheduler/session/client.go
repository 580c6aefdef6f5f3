package session

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Client is a registered client. Clients that can reconnect are kept for a grace period after losing their connection.
// It belongs to the session's goroutine.
type Client struct {
	// These are set at registration, or restored from the journal.
	ID         string      // chosen by the client
	Program    string      // description of the client's process, if provided
	GDask      bool        // it supports gdask's protocol extensions
	Versions   wire.Opaque // of its packages; not restored
	kind       clientKind  // on whose behalf it connects
	taskWorker string      // if the client was created inside a task, the worker running that task
	weight     float64     // its share of the threads, relative to other clients
	joined     time.Time   // when it first registered; zero if it was restored

	// Python is the version and environment of its Python tasks. It is zero for a Go client. Each registration and MoveClient set it.
	Python        wire.PythonProgram
	pythonProgram string // Python as a string, for the journal

	// The driver sets these.
	SmallResults bool // Python client that has asked for results inlined in Python workers' reports
	CutOff       bool // its last connection was reset or timed out, which does not show that its process exited

	warned map[string]bool // subjects of the warnings it has received from WarnOnce

	prepared []string // sorted addresses of the workers on which it has used Client.run; see RecordRun

	conn             Link       // set by each registration; nil while disconnected
	host             string     // the host that its latest connection came from
	disconnectedAt   clock.Time // start of its grace period; valid while conn is nil
	missedGrace      bool       // its task's worker was paused during that period; set by expireClients
	restored         bool       // restored from the previous scheduler and not yet reconnected
	shutdownNotified bool       // set by ExpectDisconnects: it was told of the shutdown, so it will not reconnect
	removed          bool       // set by removeClient, for those who still hold the pointer
	liveness

	// schedulerAddress is the address of the last scheduler that it reached. If a restored client has another address
	// than this scheduler's, it needs longer to find the scheduler.
	schedulerAddress string

	// removeTaskClients sets these when the worker that runs the client's task is removed.
	orphanOf  *Worker    // that worker
	revokedAt clock.Time // the client's last message that can have renewed its lease

	// newestConnection is the highest connection number that AdmitRequest has seen in the client's requests.
	newestConnection int

	resumes  bool  // set by ResumeClient: it numbers its messages, and asked to be kept across disconnects
	received int64 // numbered messages handled, across all connections; advanced by CountMessages
}

// clientKind says on whose behalf a client connects.
type clientKind uint8

const (
	programClient clientKind = iota // a user's program
	taskClient                      // a task, or a worker's Python process
	commandClient                   // a command such as `gdask status`
)

// kindOf classifies a client, once. Dask's clients and the released commands show their kind only in their ID.
func kindOf(id, taskWorker string) clientKind {
	switch {
	case taskWorker != "", strings.HasPrefix(id, "Client-worker-"):
		return taskClient
	case strings.HasPrefix(id, "Client-"+status.CommandClient+"-"):
		return commandClient
	}
	return programClient
}

// Link returns the client's current connection, or nil if it is disconnected.
func (c *Client) Link() Link { return c.conn }

// Reconnects reports whether the client reconnects after a connection failure and expects
// its tasks to have kept running. Dask clients abandon their futures instead.
func (c *Client) Reconnects() bool { return c.GDask || c.resumes }

// IsProgram reports whether the client belongs to neither a command nor a task. It may be
// called from any goroutine.
func (c *Client) IsProgram() bool { return c.kind == programClient }

// logLevel returns the log level for a client's connect and disconnect messages. Commands
// such as `gdask status` log at debug level, because monitoring tools run them
// constantly.
func (c *Client) logLevel() hclog.Level {
	if c.kind == commandClient {
		return hclog.Debug
	}
	return hclog.Info
}

// Client returns the client with an ID, or nil if there is none.
func (s *Session) Client(id string) *Client { return s.clients[id] }

// NumClients returns the number of clients, including those that may still reconnect.
func (s *Session) NumClients() int { return len(s.clients) }

// Clients iterates over the clients in no particular order.
func (s *Session) Clients() iter.Seq[*Client] { return maps.Values(s.clients) }

// selectClients returns the matching clients, sorted so that changes to them are reproducible.
func (s *Session) selectClients(matches func(*Client) bool) []*Client {
	var selected []*Client
	for _, c := range s.clients {
		if matches(c) {
			selected = append(selected, c)
		}
	}

	slices.SortFunc(selected, func(a, b *Client) int { return strings.Compare(a.ID, b.ID) })
	return selected
}

// AddClient registers a new client, or attaches a new connection to a known one.
func (s *Session) AddClient(m *wire.RegisterClient, from Origin, conn Link) *Client {
	if old := s.clients[m.Client]; old != nil {
		if (old.GDask && from.GDask) || old.resumes {
			s.reconnectClient(old, from, conn)
			s.updateClientInfo(old, m) // a restarted scheduler knows only the ID
			return old
		}

		// A Dask client abandons its futures when it reconnects, so it starts over.
		s.removeClient(old, "registered again")
	}

	c := &Client{ID: m.Client, GDask: from.GDask, Versions: m.Versions, taskWorker: m.Worker, conn: conn, host: from.Host}
	c.kind = kindOf(c.ID, c.taskWorker)
	c.joined = s.wall
	c.SetLastSeen(s.wall)
	c.received = s.savedMessageCounts[c.ID]
	delete(s.savedMessageCounts, c.ID)

	s.clients[c.ID] = c
	s.taskClients.Add(c, c.taskWorker)
	s.totals.ClientsAdded++
	s.updateClientInfo(c, m)

	s.driver.Notify(ClientAdded{c})
	s.log(c.logLevel(), "client connected", "client", c.ID)
	return c
}

// maxProgramLength is the length, in bytes, to which a client's process description is
// truncated.
const maxProgramLength = 200

// updateClientInfo copies what a registration says about a client, and passes it to the state machine and the journal.
func (s *Session) updateClientInfo(client *Client, m *wire.RegisterClient) {
	client.Program = textutil.ShortenName(m.Process, maxProgramLength)
	client.schedulerAddress = s.coordination.address
	client.weight = m.Weight
	client.Python = wire.PythonProgram{Version: state.PythonVersion(m.Versions), Environment: m.Environment}
	client.pythonProgram = client.Python.String()

	s.Apply(client.addEvent())
	s.recordClient(client)
}

// addEvent returns the event that adds the client to the state machine, or updates it there.
func (c *Client) addEvent() state.AddClient {
	return state.AddClient{ID: c.ID, Program: c.Program, Weight: c.weight, Python: c.Python, InTask: c.kind == taskClient}
}

// ClientDisconnected removes a client that closed its connection. If the connection
// failed instead, the client is kept until the grace period expires.
func (s *Session) ClientDisconnected(c *Client, conn Link, closed bool) {
	// If the client reconnects first and its old connection is then reported closed, that report must not disconnect
	// the new one. A removed client has no connection either.
	if c.conn != conn {
		return
	}
	c.conn = nil

	if closed || c.shutdownNotified || s.isFinishedOrphan(c) {
		s.removeClient(c, "closed")
		return
	}

	// Even without a grace period, a lock holder is kept, since it may still be relying on its locks.
	if !c.Reconnects() || (s.config.ClientGrace < 0 && !s.holdsLocks(c)) {
		s.addClientEvent(c, status.ClientLost, lostConnection+s.describeReleasedFutures(c))
		s.saveMessageCount(c)
		s.removeClient(c, "closed")
		return
	}

	c.disconnectedAt = s.now
	c.missedGrace = false
	s.addClientEvent(c, status.ClientLost, lostConnection)

	level := hclog.Warn
	if s.exitsWithWorker(c) {
		level = hclog.Debug
	}
	s.log(level, "client connection lost", "client", c.ID, "kept for", s.clientGrace(c))
}

// lostConnection names both causes, since the scheduler cannot tell them apart.
const lostConnection = "lost its connection, or exited without closing it"

// addClientEvent adds to the history what happened to a client's connection. It skips commands,
// and the clients of tasks, which disconnect whenever their worker exits.
func (s *Session) addClientEvent(client *Client, t status.EventType, what string) {
	if client.IsProgram() {
		s.Apply(state.RecordEvent{Type: t, Text: "client " + cmp.Or(client.Program, client.ID) + " " + what})
	}
}

// describeReleasedFutures describes the futures that removing the client will release, or returns "" if it has none.
func (s *Session) describeReleasedFutures(client *Client) string {
	if n := len(s.machine.Wants(client.ID)); n > 0 {
		return "; released " + units.Count(n, "future")
	}
	return ""
}

// exitsWithWorker reports whether the client was created inside a task whose worker is
// exiting or has exited, in which case losing its connection is expected.
func (s *Session) exitsWithWorker(client *Client) bool {
	w := s.workers[client.taskWorker]
	return client.taskWorker != "" && (w == nil || w.isExitExpected())
}

// removeClient closes a client's connection, and releases its futures and locks.
func (s *Session) removeClient(c *Client, reason string) {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
	c.removed = true
	delete(s.clients, c.ID)
	s.taskClients.Remove(c, c.taskWorker)
	s.totals.ClientsRemoved++

	s.Record(record.Clients.Delete(c.ID))
	s.Apply(state.RemoveClient{ID: c.ID})

	gone := coord.ClientGone{Client: c.ID, Host: c.host}
	if s.coordination.absentHosts[c.host] != coord.Present && (c.GDask || !c.resumes) {
		gone.Host = "" // the host's closed connections may belong to the absent peer
	}
	s.Coordinate(gone)
	s.peerRemoved(c.host, nil)

	s.driver.Notify(ClientRemoved{c})
	s.log(c.logLevel(), "client removed", "client", c.ID, "reason", reason)
}
