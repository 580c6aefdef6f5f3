package loop

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/wire"
)

// ServeClient registers a client and reads its stream until the stream closes.
func (l *Loop) ServeClient(c *wire.Conn, m *wire.RegisterClient) {
	refusal := cmp.Or(l.rejectRelease("client", m.Versions), rejectLongName("client name", m.Client))
	if refusal != "" {
		l.log.Warn("client rejected", "client", loggedName(m.Client),
			"address", c.NetConn().RemoteAddr(), "reason", refusal)
		if err := c.SendBatch([]wire.Msg{&wire.StreamStart{Error: refusal}}); err != nil {
			l.log.Debug("client disconnected during registration", "client", m.Client, "error", err)
		}
		return
	}

	r := &clientReader{l: l, conn: c, id: m.Client, peer: &clientConn{peerConn: peerConn{l: l, conn: c}}}
	r.admission = l.AdmissionPeer(c)
	r.claimed = admission.Claimed{Client: m.Client, Process: m.Process}
	r.principal = admitter.PrincipalOf(c)

	done := make(chan struct{})
	defer func() {
		r.awaitPrevious()
		close(done)
	}()

	// Add the client before replying, since its next requests arrive on other connections.
	var onWorkers []wire.Opaque
	var uploadsGate gate
	var lockGrace time.Duration
	admitted := l.admit(func() {
		r.register(m, done)
		onWorkers = l.workerVersions()
		r.peer.recordVersionMismatches(onWorkers)
		uploadsGate = l.programGate
		lockGrace = l.session.LockGrace(r.client)
	})
	if !admitted {
		return
	}

	start := &wire.StreamStart{Epoch: l.session.Epoch(), Lost: l.session.Incomplete(), Generations: true}
	if c.Peer().GDask {
		start.LockGrace = lockGrace.Seconds()
		if socket := tcpsocket.Of(c.NetConn()); socket != nil {
			start.Source = socket.RemoteAddr().String()
		}
	}

	// A client that returns has been warned, and must not be delayed. One that sends code
	// compares packages itself, once it is known which workers serve it.
	if !r.returns && !m.Versions.IsNil() && m.Environment == "" {
		warning, err := r.peer.warnVersions(m.Versions, onWorkers)
		if err != nil { // a restarting scheduler can no longer tell the client, so the client must keep waiting to connect
			return
		}
		start.Warning = warning
	}

	// Dask requires the first batch to contain exactly one message, so bypass the stream.
	if err := c.SendBatch([]wire.Msg{start}); err != nil {
		l.log.Debug("client disconnected during registration", "client", m.Client, "error", err)
		l.Post(func() { r.disconnected(false) })
		return
	}

	if !c.Peer().GDask { // a Python client reads nothing while its program holds the GIL
		c.SetWriteTimeout(pythonWriteTimeout)
	}
	r.stream = wire.NewStream(c)
	defer r.stream.Abort()
	l.Post(func() {
		if r.isCurrent() {
			r.peer.out.attach(r.stream)
			l.peersChanged.Notify()
		}
	})

	if r.client.IsProgram() { // a plugin's setup may be waiting for its worker's client
		l.pass(uploadsGate)
	}
	closed := l.readClient(r)

	// This may remove the client, and a graph from its previous connection that arrived later would never be released.
	r.awaitPrevious()
	l.Post(func() { r.disconnected(closed) })
}

// pythonWriteTimeout is effectively unlimited, since Dask never drops a client that is busy.
const pythonWriteTimeout = 365 * 24 * time.Hour

// clientReader converts the messages on a client's stream into loop items.
type clientReader struct {
	l      *Loop
	conn   *wire.Conn
	stream *wire.Stream
	id     string
	client *session.Client // owned by the loop
	peer   *clientConn     // owned by the loop
	items  []item
	closed bool // the client closed its stream
	cutOff bool // see session.Client
	resumedReader

	interner sharedspec.Interner

	admission *admitter.Peer
	claimed   admission.Claimed // from the registration
	undecided bool              // the scheduler stopped while they had a message; reading ends before that one

	principal string            // set at registration, since the kernel cannot identify a peer that has closed its connection
	parent    *admission.Parent // set by findParent: the task that submits the current graph, or nil
	lineage   string            // set by findParent: what to record with that graph's tasks; "" if it arrived before any plugin

	warned map[admission.Error]bool // the rejections that warnOfRejection has sent
}

// register adds the client to the session. The caller must close done once it has read the whole
// connection. It must be called on the loop.
func (r *clientReader) register(m *wire.RegisterClient, done <-chan struct{}) {
	l := r.l
	r.returns = l.session.Client(r.id) != nil
	r.client = l.session.AddClient(m, originOf(r.conn), r.peer)
	r.peer.client = r.client

	r.previous = l.clientReaders[r.id]
	l.clientReaders[r.id] = done
}

// disconnected reports the end of the connection. It must be called on the loop.
func (r *clientReader) disconnected(closed bool) {
	if r.isCurrent() {
		r.client.CutOff = r.cutOff
	}

	r.peer.out.drop()
	r.l.session.ClientDisconnected(r.client, r.peer, closed)
	r.l.peersChanged.Notify()
}

// readClient reads a client's stream until it closes. It reports whether the client
// closed it deliberately.
func (l *Loop) readClient(r *clientReader) (closed bool) {
	for {
		in, err := r.conn.Recv()
		if err != nil {
			l.LogDisconnect(r.conn.NetConn(), err)
			r.cutOff = !errors.Is(err, io.EOF) && tcpsocket.Of(r.conn.NetConn()) != nil
			return false
		}

		r.client.SetLastSeen(time.Now())
		for _, m := range in.Msgs {
			r.handle(m)
			if r.undecided {
				r.push()
				return false
			}
			r.count(m)
		}

		r.push()
		if r.closed {
			return true
		}
	}
}

func (r *clientReader) push() {
	r.addCount()
	if len(r.items) == 0 {
		return
	}
	r.l.inbox.push(r.items...)
	clear(r.items)
	r.items = r.items[:0]
}

// apply queues an event for the state machine; do queues a function for the loop.
func (r *clientReader) apply(e state.Event) { r.items = append(r.items, item{ev: e}) }
func (r *clientReader) do(fn func())        { r.items = append(r.items, item{fn: fn}) }

// isCurrent reports whether the client still uses this connection. A reply to a heartbeat
// or a resume request would be misread on a later one. It must be called on the loop.
func (r *clientReader) isCurrent() bool { return r.client.Link() == r.peer }

// clientIDOrSender returns the client ID named in a message, defaulting to the sender's.
func (r *clientReader) clientIDOrSender(id string) string {
	if id == "" {
		return r.id
	}
	return id
}

func (r *clientReader) handle(m wire.Msg) {
	l := r.l
	switch m := m.(type) {
	case *wire.UpdateGraph:
		r.updateGraph(m)
	case *wire.ClientReleasesKeys:
		r.apply(state.ClientReleasesKeys{Client: r.clientIDOrSender(m.Client), Keys: m.Keys, Interrupt: m.Interrupt})
	case *wire.ClientDesiresKeys:
		r.apply(state.ClientDesiresKeys{Client: r.clientIDOrSender(m.Client), Keys: m.Keys})
	case *wire.CancelKeys:
		r.apply(state.CancelKeys{Client: r.id, Keys: m.Keys, Force: m.Force, Interrupt: m.Interrupt, Reason: m.Reason, Msg: m.Msg})
	case *wire.AbandonKeys:
		r.apply(state.AbandonKeys{Client: r.id, Keys: m.Keys, Reclaim: m.Reclaim})
	case *wire.DescribeModules:
		r.apply(state.DescribeModules{Client: r.id, Description: m.Description})
	case *wire.ReportKey:
		r.apply(state.ReportKey{Client: r.id, Key: m.Key})
	case *wire.ClientGeneration:
		r.apply(state.ClientGeneration{Client: r.id, Generation: m.Generation})
	case *wire.HeartbeatClient:
		r.do(func() {
			l.session.AfterSync(func() { // the reply acknowledges the earlier messages
				if r.isCurrent() {
					l.session.SendToClient(r.id, r.nextHeartbeat())
				}
			})
		})
	case *wire.SubscribeTopic:
		r.do(func() {
			if m.Topic == importsTopic {
				r.peer.imports = &importSubscription{r.peer}
			} else if l.session.Client(r.id) != nil { // a removed client's subscription would never be cleaned up
				l.topics.subscribe(m.Topic, r.id)
				l.session.WarnDisabledUploads(l.session.Client(r.id), m.Topic)
			}
		})
	case *wire.UnsubscribeTopic:
		r.do(func() { l.topics.unsubscribe(m.Topic, r.id) })
	case *wire.LogEvent:
		msg := message.Clone(m.Msg)
		r.do(func() { l.RecordEventIn(m.Topic, msg) })
	case *wire.CloseClient, *wire.CloseStream:
		r.closed = true
	case *wire.ResumeClient:
		r.resume(m)
	case *wire.ConfirmMessages:
		r.confirm(m)
	default:
		r.handleUntyped(m)
	}
}

// handleUntyped handles messages that have no Go type.
func (r *clientReader) handleUntyped(m wire.Msg) {
	if u, ok := m.(*wire.UnknownMsg); ok && r.l.requests.HandlesOnStream(u.Name) {
		r.push() // the handler must see the effects of earlier messages
		r.l.requests.HandleOnStream("client", r.id, u)
		return
	}

	req, err := message.ParseFields(m)
	if err == nil {
		err = r.handleFields(req)
	}
	if err != nil {
		r.l.log.Warn("invalid message from client", "client", r.id, "op", m.Op(), "error", err)
	}
}

func (r *clientReader) handleFields(req *message.Fields) error {
	l := r.l
	switch req.Operation {
	case "publish_flush_batched_send":
		// Go through the loop so that all earlier messages have been applied.
		r.do(func() { l.requests.StreamReached(string(req.Raw("uid"))) })
	case "send-small-results":
		r.do(func() {
			if c := l.session.Client(r.id); c != nil {
				c.SmallResults = true
			}
		})
	case "update-data":
		e, err := ReadUpdateData(req, r.id)
		if err != nil {
			return err
		}

		admitted := r.admitValues(req.Operation, &e)
		if admitted {
			r.apply(e)
		}
	case "queue-future-release", "queue_release", "variable-future-received-confirm", "variable_delete":
		return r.coordinate(req)
	default:
		l.log.Warn("ignoring unknown message from client", "client", r.id, "op", req.Operation)
	}

	return nil
}

func (r *clientReader) updateGraph(m *wire.UpdateGraph) {
	l := r.l
	tasks := m.Tasks
	stimulus := ""
	if !r.counts && !r.conn.Peer().GDask {
		defer l.unconfirmedGraphs.begin()()
	}

	// This comes first, because the parent may finish and be forgotten while the graph is read.
	if err := r.findParent(m); err != nil {
		r.undecided = true
		return
	}

	if len(tasks) == 0 && !m.ExprSer.IsNil() {
		admitted := r.admitPickles(m)
		if !admitted {
			return
		}

		start := time.Now()
		r.apply(state.ReadingGraph{Start: start})
		r.push() // reading the graph can be slow, so apply earlier messages first
		var err error
		tasks, err = r.readGraph(m)
		r.apply(state.ReadingGraph{Start: start, Done: true})

		if err != nil {
			r.failGraph(m, err)
			return
		}
	}

	if err := sharedspec.Link(tasks); err != nil {
		r.failGraph(m, err)
		return
	}

	submitted := tasks
	tasks, admitted := r.admitGraph(m, tasks)
	if !admitted {
		return
	}

	if !r.conn.ByReference() { // an in-process client may send the same definitions again
		r.interner.Intern(len(tasks), func(i int) *wire.TaskDef { return &tasks[i] })
	}

	if !m.ExprSer.IsNil() || !r.conn.Peer().GDask { // sent by a Python client
		if len(tasks) >= largeGraphThreshold {
			sharedmemory.FreeUnused() // do not cache the message's memory
			runtime.GC()              // the new tasks can reuse the memory that decoding needed
			defer r.gcAfterSync()
		}
		stimulus = fmt.Sprintf("update-graph-%f", message.UnixNow())
		r.recordComputation(m, tasks)
	}

	e := state.UpdateGraph{
		Client:         r.id,
		Tasks:          tasks,
		Program:        m.Program,
		Binding:        m.Binding,
		Keys:           m.Keys,
		SubmittingTask: m.SubmittingTask,
		Lineage:        r.lineage,
		FifoTimeout:    time.Duration(float64(m.FifoTimeout) * float64(time.Second)),
		StimulusID:     stimulus,
		Generation:     m.Generation,
	}

	if l.plugins.Registered.Load() {
		e, admitted = r.runGraphHooks(m, submitted, e)
	}
	if admitted {
		r.apply(e)
	}
}

// largeGraphThreshold is the number of tasks from which a graph's temporary memory is collected early.
// That takes about 1% of the time in which Python builds the graph.
const largeGraphThreshold = 250_000

// gcAfterSync collects garbage once the journal has released the latest graph's
// definitions. If they were live in the last collection, the heap could grow in proportion
// to the combined size of the definitions and the tasks.
func (r *clientReader) gcAfterSync() {
	l := r.l
	r.do(func() {
		l.session.AfterSync(func() {
			l.Post(func() { l.background.Go(runtime.GC) }) // the current batch refers to the definitions too
		})
	})
}

var errNoGraphReader = errors.New("cannot read graphs from Python clients: the scheduler has no graph reader; install Python " +
	"3 with dask and distributed on the scheduler's host and set `graph: python`, or submit from a gdask client")

func (r *clientReader) readGraph(m *wire.UpdateGraph) ([]wire.TaskDef, error) {
	if r.l.options.GraphReader == nil {
		return nil, errNoGraphReader
	}
	m.WantsSteps = r.lineage != ""
	return r.l.options.GraphReader.Read(r.l.ctx, m)
}

// failGraph reports err for every requested key of a graph that could not be read.
func (r *clientReader) failGraph(m *wire.UpdateGraph, err error) {
	keys := m.Keys
	r.l.log.Warn("failed to read graph", "client", r.id, "keys", len(keys), "error", err)
	failure := wire.TaskErred{
		Exception:     wire.BytesOpaque(pickle.Error("RuntimeError", err.Error())),
		ExceptionText: err.Error(),
	}

	if unread, ok := errors.AsType[*graph.Error](err); ok && len(unread.Exception) > 0 {
		failure.Exception = wire.BytesOpaque(unread.Exception)
		failure.TracebackText = unread.TracebackText
		if len(unread.Traceback) > 0 {
			failure.Traceback = wire.BytesOpaque(unread.Traceback)
		}
	}

	if m.Generation != 0 {
		r.apply(state.ClientGeneration{Client: r.id, Generation: m.Generation})
	}

	r.do(func() {
		r.l.session.Flush() // the errors bypass the state machine's messages, which must come first
		for _, k := range keys {
			one := failure
			one.Key = k
			r.l.session.SendToClient(r.id, &one)
		}
	})
}

// coordinate handles queue and variable messages.
func (r *clientReader) coordinate(req *message.Fields) error {
	name, err := req.Name()
	if err != nil {
		return err
	}

	l := r.l
	var key wire.Key
	if req.Has("key") {
		if key, _, err = wire.ParseKey(req.Raw("key")); err != nil {
			return err
		}
		// Take the client's reference before the queue or variable drops its own, which
		// may be the last.
		r.apply(state.ClientDesiresKeys{Client: r.id, Keys: []wire.Key{key}})
	}

	token := req.Text("token")
	switch req.Operation {
	case "queue-future-release":
		r.do(func() { l.session.Coordinate(coord.FutureReceived{Client: r.id, Name: name, Key: key}) })
	case "variable-future-received-confirm":
		r.do(func() { l.session.Coordinate(coord.VariableReceived{Token: token}) })
	case "queue_release":
		r.do(func() { l.session.Coordinate(coord.QueueRelease{Owner: coord.Owner{Client: r.id}, Name: name}) })
	case "variable_delete":
		r.do(func() { l.session.Coordinate(coord.VariableDelete{Name: name}) })
	}

	return nil
}

// ReadUpdateData parses an update-data message: who_has, nbytes and the client that wants
// the keys.
func ReadUpdateData(r *message.Fields, owner string) (state.UpdateData, error) {
	e := state.UpdateData{Client: owner}
	if r.Has("client") {
		e.Client = r.Text("client")
	}

	e.Replace = r.Bool("gdask_replace", false)
	e.Placement, _, _ = msgp.ReadInt64Bytes(r.Raw("gdask_placement")) // 0 from senders that name none

	for name, into := range map[string]msgp.Unmarshaler{"who_has": &e.WhoHas, "nbytes": &e.Nbytes} {
		if !r.Has(name) {
			continue
		}
		if _, err := into.UnmarshalMsg(r.Raw(name)); err != nil {
			return e, fmt.Errorf("operation %s: field %s: %w", r.Operation, name, err)
		}
	}
	return e, nil
}
