package coord

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// program is a client that has one request at a time, and repeats it until it has a response.
type program struct {
	owner   Owner
	id      Request
	request func(Caller) Event // nil while idle
	then    func(Reply)
	ticket  Ticket // zero if the request has to be sent
	mayQuit bool   // it may abandon the request
	lock    string // the lock that it holds, if any
	claim   func(Caller) Event
	claimed int64 // the epoch that has its claim
}

// crashes runs programs against a scheduler that crashes and a network that loses responses.
type crashes struct {
	*fixture
	r        *rand.Rand
	programs []*program
	epoch    int64
	journal  [][]record.Record
	synced   int     // length of the journal on disk
	unsent   []Reply // waiting for the sync
	sent     []Reply
	broken   []Caller // requests whose connection has failed without the scheduler noticing
	lastItem int
	put, got map[string]int
	lossy    bool // crashes lose synced records too, as with a full disk
}

func (c *crashes) apply(e Event) {
	c.t.Helper()
	c.m.Apply(c.now, e)
	out := c.m.Drain()
	c.journal = append(c.journal, out.Records)
	c.unsent = append(c.unsent, out.Replies...)
	mustCheck(c.t, c.m)
}

func (c *crashes) crash() {
	kept := c.synced + c.r.IntN(len(c.journal)-c.synced+1)
	incomplete := ""
	if c.lossy && c.r.IntN(2) == 0 {
		kept = c.r.IntN(c.synced + 1)
		incomplete = "the disk was full"
	}

	c.journal = c.journal[:kept]
	c.synced = kept
	c.unsent = nil
	c.sent = nil
	c.broken = nil
	c.m = New(Config{})
	c.epoch = c.epoch + 1

	state := stateOf(slices.Concat(c.journal...), "a", "b")
	c.apply(Recover{State: state, Epoch: c.epoch, Incomplete: incomplete})
	c.synced = len(c.journal)

	for _, p := range c.programs {
		p.ticket = 0
	}
}

// send sends p's claim and request, unless the scheduler has them.
func (c *crashes) send(p *program) {
	if p.lock != "" && p.claimed != c.epoch {
		p.claimed = c.epoch
		by := c.newCaller(p.owner)
		by.Request = p.id
		c.apply(p.claim(by))
		if !c.unsent[len(c.unsent)-1].OK {
			c.t.Fatalf("%s lost its %s", p.id.Lane, p.lock)
		}
	}

	if p.request != nil && p.ticket == 0 {
		by := c.newCaller(p.owner)
		by.Request = p.id
		p.ticket = by.Ticket
		c.apply(p.request(by))
	}
}

func (c *crashes) deliver() {
	responses := c.sent
	c.sent = nil

	for _, a := range responses {
		for _, p := range c.programs {
			if p.ticket != a.Ticket {
				continue
			}
			if a.Err != nil {
				c.t.Fatalf("request %v failed: %v", p.id, a.Err)
			}

			p.request = nil
			p.ticket = 0
			p.mayQuit = false
			p.then(a)
		}
	}
}

func (c *crashes) sync() {
	c.synced = len(c.journal)
	c.sent = append(c.sent, c.unsent...)
	c.unsent = nil
}

func (p *program) start(request func(Caller) Event, then func(Reply)) {
	p.id.Number++
	p.request = request
	p.then = then
}

func (c *crashes) startPut(p *program) {
	c.lastItem++
	item := strconv.Itoa(c.lastItem)
	p.start(func(by Caller) Event {
		return QueuePut{Caller: by, Name: x, Record: Record{Key: wire.StrKey(item)}}
	}, func(Reply) { c.put[item]++ })
}

func (c *crashes) startGet(p *program, get QueueGet) {
	p.start(func(by Caller) Event {
		get.Caller = by
		return get
	}, func(items Reply) {
		p.request = func(by Caller) Event { return Confirm{by} }
		p.then = func(a Reply) {
			for _, r := range items.Records {
				if a.OK {
					c.got[r.Key.String()]++
				}
			}
		}
	})

	p.mayQuit = true
}

func (c *crashes) startLock(p *program, multi bool) {
	lease := p.id.Lane + strconv.FormatInt(p.id.Number, 10)
	join := func(by Caller) SemaphoreJoin { return SemaphoreJoin{SemaphoreAcquire{by, x, lease}, 1, 0} }
	kind := "lock"
	acquire := func(by Caller) Event { return join(by) }
	p.claim = func(by Caller) Event { return SemaphoreClaim(join(by)) }

	if multi { // Python reuses the ID
		kind = "multi-lock"
		acquire = func(by Caller) Event { return MultiAcquire{by, []wire.Key{x}, p.id.Lane, 1} }
		p.claim = func(by Caller) Event { return MultiClaim{by, []wire.Key{x}, p.id.Lane} }
	}

	p.start(acquire, func(Reply) {
		if slices.ContainsFunc(c.programs, func(other *program) bool { return other.lock == kind }) {
			c.t.Fatalf("the %s has two holders", kind)
		}
		p.lock = kind
		p.claimed = c.epoch
	})
	p.mayQuit = true
}

func (c *crashes) startUnlock(p *program) {
	lease := p.id.Lane + strconv.FormatInt(p.id.Number-1, 10)
	multi := p.lock != "lock"
	p.lock = ""

	p.start(func(by Caller) Event {
		if multi {
			return MultiRelease{by, p.id.Lane}
		}
		return SemaphoreRelease{by, x, lease, true}
	}, func(Reply) {})
}

func (c *crashes) startRequest(p *program) {
	switch n := c.r.IntN(5); {
	case p.lock != "":
		c.startUnlock(p)
	case n < 2 || c.lossy:
		c.startLock(p, n%2 == 0)
	case n < 4:
		c.startPut(p)
	default:
		c.startGet(p, QueueGet{Name: x, Batch: c.r.IntN(3)})
	}
}

func (c *crashes) breakConnection(p *program) {
	if p.ticket != 0 {
		c.broken = append(c.broken, Caller{Ticket: p.ticket, Request: p.id})
		p.ticket = 0
	}
}

func (p *program) quit() {
	p.request = func(by Caller) Event { return Abandon{by} }
	p.then = func(Reply) {}
	p.mayQuit = false
}

func (c *crashes) step() {
	p := c.programs[c.r.IntN(len(c.programs))]
	switch n := c.r.IntN(40); {
	case n < 20:
		if p.request == nil && c.r.IntN(2) == 0 {
			c.startRequest(p)
		}
		c.send(p)
	case n < 27:
		c.sync()
	case n < 34:
		c.deliver()
	case n < 35:
		c.breakConnection(p)
	case n < 36 && p.mayQuit:
		c.breakConnection(p)
		p.quit()
	case n < 37 && len(c.broken) > 0:
		c.apply(Leave{c.broken[0].Ticket})
		c.apply(Undo{c.broken[0]})
		c.broken = c.broken[1:]
	case n == 37:
		c.crash()
	case n > 37:
		c.passTime()
	}
}

// passTime lets all programs reach the scheduler, and then ends the time for claims.
func (c *crashes) passTime() {
	for _, p := range c.programs {
		c.send(p)
	}
	c.now = c.now.Add(claimTimeout + time.Second)
	c.apply(Tick{})
}

// finish completes all requests and releases all locks.
func (c *crashes) finish() {
	for range 4 * len(c.programs) {
		for _, p := range c.programs {
			if p.mayQuit && !c.lossy {
				c.breakConnection(p)
				p.quit()
			} else if p.lock != "" {
				c.startUnlock(p)
			}
		}

		c.passTime()
		c.sync()
		c.deliver()
	}

	if i := slices.IndexFunc(c.programs, func(p *program) bool { return p.request != nil }); i >= 0 {
		c.t.Fatalf("request %v is stuck", c.programs[i].id)
	}
}

func TestCrash_PreservesItemsAndLocks(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			c := &crashes{fixture: newFixture(t), r: rand.New(rand.NewPCG(seed, 3)), put: map[string]int{}, got: map[string]int{}}
			for i, o := range []Owner{{Client: "a"}, {Client: "b"}, {Conn: 1, Host: "h"}, {Conn: 2, Host: "h"}} {
				c.programs = append(c.programs, &program{owner: o, id: Request{Lane: string(rune('a' + i))}})
			}

			c.crash()
			c.apply(QueueCreate{c.newCaller(eve), x, 0})
			c.apply(SemaphoreRegister{c.newCaller(eve), x, 1, 0})
			c.sync()
			c.lossy = seed%3 == 0

			for range 400 {
				c.step()
			}

			c.finish()
			if c.lossy {
				return
			}

			c.crash()
			for _, r := range c.m.queues[x].items.all() {
				c.got[r.Key.String()]++
			}

			for i := range c.lastItem {
				if item := strconv.Itoa(i + 1); c.put[item] != 1 || c.got[item] != 1 {
					t.Fatalf("item %s was acknowledged %d times and delivered %d times", item, c.put[item], c.got[item])
				}
			}
		})
	}
}
