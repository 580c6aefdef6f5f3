package record

import (
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// These tables hold the coordination primitives, by encoded name unless noted otherwise.
var (
	Queues     = newTable[Queue]("queue")
	QueueItems = newTable[QueueItem]("queue-item") // by QueueItemKey
	Variables  = newTable[Item]("variable")
	Events     = newTable[bool]("event") // only those that are set
	Semaphores = newTable[Semaphore]("semaphore")
	Leases     = newTable[Lease]("lease")          // by LeaseKey
	MultiLocks = newTable[MultiLock]("multi-lock") // by ID; only those that are held
	Receipts   = newTable[Receipt]("receipt")      // by lane

	// MissingGrants has one entry, with an empty key, while holders are re-asserting locks
	// that the journal may lack. The value is the reason.
	MissingGrants = newTable[string]("missing-grants")
)

// Owner is a client, or else the anonymous connections from a host.
type Owner struct {
	Client string `msgpack:"client,omitempty"`
	Host   string `msgpack:"host,omitempty"`
}

// User is an owner that has opened a queue or semaphore Count times.
type User struct {
	Owner Owner `msgpack:"owner"`
	Count int   `msgpack:"count"`
}

// Queue is a queue, without its items.
type Queue struct {
	Max   int    `msgpack:"max,omitempty"`
	Users []User `msgpack:"users,omitempty"`
}

// Item is the key of a future, or else a value.
type Item struct {
	Key   wire.Key `msgpack:"key,omitempty"`
	Value Value    `msgpack:"value"`
}

// QueueItem is an item that is in a queue, or in a Receipt.
type QueueItem struct {
	Queue  wire.Key `msgpack:"queue"`
	Number uint64   `msgpack:"number"` // positive and unique across queues; the lowest is first
	Item   Item     `msgpack:"item"`
}

// QueueItemKey returns the key of the item with the given number.
func QueueItemKey(number uint64) string { return strconv.FormatUint(number, 10) }

// Semaphore is a semaphore or lock, without its leases.
type Semaphore struct {
	Max     int           `msgpack:"max"`
	Timeout time.Duration `msgpack:"timeout,omitempty"`
	Users   []User        `msgpack:"users,omitempty"`
}

// Request identifies a request that its sender may repeat. It is zero for all others.
type Request struct {
	Lane   string `msgpack:"lane,omitempty"`
	Number int64  `msgpack:"number,omitempty"`
}

// Lease is a lease of a semaphore or lock.
type Lease struct {
	Semaphore wire.Key `msgpack:"semaphore"`
	ID        string   `msgpack:"id"`
	Owner     Owner    `msgpack:"owner"`
	Request   Request  `msgpack:"request"`
	Lost      bool     `msgpack:"lost,omitempty"` // others may have held it in the meantime
}

// LeaseKey returns the key of a lease.
func LeaseKey(semaphore wire.Key, id string) string { return string(semaphore) + id }

// MultiLock is a set of locks that were acquired together.
type MultiLock struct {
	Locks   []wire.Key `msgpack:"locks"`
	Owner   Owner      `msgpack:"owner"`
	Request Request    `msgpack:"request"`
}

// Receipt is the outcome of the latest request in a lane.
type Receipt struct {
	Number  int64    `msgpack:"number"`
	Client  string   `msgpack:"client,omitempty"`
	Outcome Outcome  `msgpack:"outcome,omitempty"`
	Items   []uint64 `msgpack:"items,omitempty"` // queue items that were sent, but not yet confirmed
}

// Outcome is what became of a request.
type Outcome int

// The outcomes of a request.
const (
	Applied   Outcome = 0
	Undone    Outcome = 1 // it is applied again if it is repeated
	Abandoned Outcome = 2 // its sender gave up, so it must not be applied anymore
)
