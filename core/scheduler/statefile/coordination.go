package statefile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// savedCoordination is the coordination state in a version 1 file. Gob matches fields by
// name, so these types must not change. Futures on their way to a getter are left out,
// because the saved tasks already list their queue or variable as a client.
type savedCoordination struct {
	Queues     []savedQueue
	Variables  []savedVariable
	Semaphores []savedSemaphore
	MultiLocks []savedMultiLock
	Flags      []wire.Key
}

type savedQueue struct {
	Name  wire.Key
	Max   int
	Items []savedItem
	Users map[savedOwner]int
}

type savedVariable struct {
	Name   wire.Key
	Record savedItem
}

type savedSemaphore struct {
	Name    wire.Key
	Max     int
	Timeout time.Duration
	Users   []savedOwner
	Leases  map[string]savedOwner
}

type savedMultiLock struct {
	ID    string
	Owner savedOwner
	Locks []wire.Key
}

type savedItem struct {
	Key   wire.Key
	Value struct {
		Raw    []byte
		Frames [][]byte
	}
}

type savedOwner struct {
	Client string
	Conn   uint64
	Host   string
}

// records returns the journal records that add up to s.
func (s *savedCoordination) records() (all []record.Record) {
	var number uint64
	for _, q := range s.Queues {
		all = append(all, record.Queues.Put(string(q.Name), record.Queue{Max: q.Max, Users: savedUsers(q.Users)}))
		for _, item := range q.Items {
			number++
			all = append(all, record.QueueItems.Put(record.QueueItemKey(number),
				record.QueueItem{Queue: q.Name, Number: number, Item: item.item()}))
		}
	}

	for _, v := range s.Variables {
		all = append(all, record.Variables.Put(string(v.Name), v.Record.item()))
	}

	for _, name := range s.Flags {
		all = append(all, record.Events.Put(string(name), true))
	}

	for _, x := range s.Semaphores {
		users := map[savedOwner]int{}
		for _, o := range x.Users {
			users[o] = 1
		}

		all = append(all, record.Semaphores.Put(string(x.Name), record.Semaphore{
			Max:     x.Max,
			Timeout: x.Timeout,
			Users:   savedUsers(users),
		}))

		for _, id := range slices.Sorted(maps.Keys(x.Leases)) {
			all = append(all, record.Leases.Put(record.LeaseKey(x.Name, id),
				record.Lease{Semaphore: x.Name, ID: id, Owner: x.Leases[id].owner()}))
		}
	}

	for _, l := range s.MultiLocks {
		all = append(all, record.MultiLocks.Put(l.ID, record.MultiLock{Locks: l.Locks, Owner: l.Owner.owner()}))
	}

	return all
}

func (i savedItem) item() record.Item {
	return record.Item{Key: i.Key, Value: record.Value{Raw: i.Value.Raw, Frames: i.Value.Frames}}
}

func (o savedOwner) owner() record.Owner {
	if o.Client != "" {
		return record.Owner{Client: o.Client}
	}
	return record.Owner{Host: o.Host}
}

func savedUsers(counts map[savedOwner]int) (users []record.User) {
	for o, n := range counts {
		users = append(users, record.User{Owner: o.owner(), Count: n})
	}

	slices.SortFunc(users, func(a, b record.User) int {
		return cmp.Or(cmp.Compare(a.Owner.Client, b.Owner.Client),
			cmp.Compare(a.Owner.Host, b.Owner.Host), cmp.Compare(a.Count, b.Count))
	})
	return users
}
