package coord

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Recover loads the journal into a new machine, and makes the machine produce records
// from then on.
type Recover struct {
	State      *record.State
	Epoch      int64
	Incomplete string // why acknowledged changes may be missing, if they may
}

// recovery describes how the machine took over from its predecessor.
type recovery struct {
	at           clock.Time
	epoch        int64
	until        clock.Time // end of the time for claims; zero once it has passed
	incomplete   string
	awaitsClaims bool // the journal may lack grants, so nothing can be granted yet
}

const (
	// claimTimeout is how long holders have to reach a new scheduler. It exceeds the
	// longest pause between Dask's attempts to connect.
	claimTimeout = 35 * time.Second

	// maxClaimTimeout limits how far unresponsive hosts can extend claimTimeout.
	maxClaimTimeout = 5 * time.Minute

	// recoveredConnID stands for all connections to earlier schedulers. New IDs start at 1.
	recoveredConnID = 1 << 62

	// tokensPerEpoch keeps the tokens of successive schedulers apart.
	tokensPerEpoch = 1 << 40
)

// recoveryClient owns the futures that were on their way to or from a caller at the restart.
var recoveryClient = Owner{Conn: recoveredConnID + 1}

func recoveredOwner(o record.Owner) Owner {
	return Owner{Client: o.Client, Conn: recoveredConnID, Host: o.Host}.identity()
}

func recoveredItem(i record.Item) Record { return Record{Key: i.Key, Value: i.Value.Opaque()} }

func (e Recover) apply(m *Machine) {
	interrupted, _ := record.MissingGrants.Get(e.State, "")
	incomplete := cmp.Or(e.Incomplete, interrupted)
	m.recovery = recovery{
		at:           m.now,
		epoch:        e.Epoch,
		until:        m.now.Add(claimTimeout),
		incomplete:   incomplete,
		awaitsClaims: incomplete != "",
	}

	m.lastToken = uint64(max(e.Epoch-1, 0)) * tokensPerEpoch
	m.recoverQueues(e.State)

	for _, entry := range record.Variables.All(e.State) {
		v := m.variable(wire.Key(entry.Key))
		v.set = true
		v.record = recoveredItem(entry.Value)
		if k := v.record.Key; k != "" {
			m.retainKey(v.client(), k)
		}
	}

	for _, entry := range record.Events.All(e.State) {
		m.flag(wire.Key(entry.Key)).set = true
	}

	m.recoverLocks(e.State)
	m.inheritFutures(e.State)

	m.journaled = true
	if incomplete != "" {
		put(m, record.MissingGrants, "", incomplete)
	}
	for _, o := range slices.SortedFunc(maps.Keys(m.holdings), compareAge) {
		if _, returns := record.Clients.Get(e.State, o.Client); o.Client != "" && !returns {
			m.releaseAll(o)
		}
	}
}

func (m *Machine) recoverQueues(s *record.State) {
	for _, entry := range record.Queues.All(s) {
		q := &queue{name: wire.Key(entry.Key), max: entry.Value.Max, users: map[Owner]int{}, unusedSince: m.now}
		m.queues[q.name] = q

		for _, u := range entry.Value.Users {
			o := recoveredOwner(u.Owner)
			for range u.Count {
				q.users[o]++
				m.addHolding(o, q)
			}
		}
	}

	sent := map[uint64]*receipt{}
	for _, entry := range record.Receipts.All(s) {
		r := &receipt{
			Request: Request{Lane: entry.Key, Number: entry.Value.Number},
			client:  entry.Value.Client,
			outcome: entry.Value.Outcome,
		}
		m.storeReceipt(r)

		for _, number := range entry.Value.Items {
			sent[number] = r
		}
	}

	items := record.QueueItems.All(s)
	slices.SortFunc(items, func(a, b record.Entry[record.QueueItem]) int {
		return cmp.Compare(a.Value.Number, b.Value.Number)
	})

	for _, entry := range items {
		item := recoveredItem(entry.Value.Item)
		name := entry.Value.Queue
		item.number = entry.Value.Number
		m.lastItem = entry.Value.Number

		if r := sent[item.number]; r != nil {
			r.queue = name
			r.items = append(r.items, item)
		} else if q := m.queues[name]; q != nil {
			q.items.push(item)
		} else {
			continue
		}

		if item.Key != "" {
			m.retainKey(queueClient(name), item.Key)
		}
	}
}

func (m *Machine) recoverLocks(state *record.State) {
	for _, entry := range record.Semaphores.All(state) {
		s := m.addSemaphore(wire.Key(entry.Key), entry.Value.Max, entry.Value.Timeout)
		for _, u := range entry.Value.Users {
			s.addUser(m, recoveredOwner(u.Owner))
		}
	}

	for _, entry := range record.Leases.All(state) {
		s := m.recreateSemaphore(entry.Value.Semaphore, 0, defaultLeaseTimeout)
		l := &lease{id: entry.Value.ID, request: entry.Value.Request, lost: entry.Value.Lost}
		s.addLease(m, l, recoveredOwner(entry.Value.Owner))
		l.unclaimed = m.needsClaim(l.owner)
		if !l.until.IsZero() { // its holder must reconnect first, and may only notice at the next refresh
			l.until = m.now.Add(max(s.timeout, claimTimeout+s.timeout/5))
		}
	}

	for _, entry := range record.MultiLocks.All(state) {
		by := Caller{Owner: recoveredOwner(entry.Value.Owner), Request: entry.Value.Request}
		m.addHeldMultiLock(&multiLock{Caller: by, id: entry.Key, locks: entry.Value.Locks, unclaimed: m.needsClaim(by.Owner)})
	}
}

// needsClaim reports whether a recovered lock may have no holder. A client's locks are
// released with its session.
func (m *Machine) needsClaim(o Owner) bool { return m.recovery.awaitsClaims || o.Client == "" }

// inheritFutures retains the tasks that a queue or variable wanted but does not store.
// Their futures were on their way to or from a caller, which needs time to reconnect.
func (m *Machine) inheritFutures(s *record.State) {
	for _, t := range s.Tasks() {
		for _, id := range t.Clients {
			hasPrefix := strings.HasPrefix(id, "queue-") || strings.HasPrefix(id, "variable-")
			if !hasPrefix || m.retainedKeys[id][t.Key] > 0 {
				continue
			}

			if _, isClient := record.Clients.Get(s, id); !isClient {
				m.retainKey(id, t.Key)
				m.addPendingFuture(pendingFuture{id, t.Key}, recoveryClient)
			}
		}
	}
}
