package coord

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// driver decodes fuzz input into events.
type driver struct {
	m        *Machine
	now      clock.Time
	next     Ticket
	open     map[Ticket]bool
	tokens   []string
	waitsFor map[Ticket]string // the primitive that each request is waiting for
	history  strings.Builder
	records  []record.Record
}

var fuzzOwners = []Owner{
	{Client: "A", Conn: 1, Host: "h"},
	{Client: "B", Conn: 2, Host: "h"},
	{Conn: 3, Host: "h"},
	{Conn: 4, Host: "i"},
}

func (d *driver) caller(b byte) Caller {
	d.next++
	d.open[d.next] = true
	return Caller{Ticket: d.next, Owner: fuzzOwners[b%4], NoWait: b&64 != 0}
}

func (d *driver) event(op, a, b byte) Event {
	name := wire.StrKey(string(rune('x' + a%2)))
	key := wire.Key("")
	if b%3 > 0 {
		key = wire.StrKey(fmt.Sprint("k", b%3))
	}

	lease := fmt.Sprint("l", b%5)
	switch op % 28 {
	case 0:
		return QueueCreate{d.caller(b), name, int(a%4) - 1}
	case 1, 2, 3:
		return QueuePut{Caller: d.caller(b), Name: name, Record: Record{Key: key}}
	case 4, 5:
		return QueueGet{Caller: d.caller(b), Name: name, Batch: int(a>>4)%4 - 1, All: a&8 != 0}
	case 6:
		return QueueRelease{fuzzOwners[b%4], name}
	case 7:
		return FutureReceived{Client: "A", Name: name, Key: key}
	case 8:
		return QueueSize{d.caller(b), name}
	case 9:
		return VariableSet{d.caller(b), name, Record{Key: key}}
	case 10:
		return VariableGet{d.caller(b), name}
	case 11:
		return VariableDelete{name}
	case 12:
		if len(d.tokens) > 0 {
			return VariableReceived{d.tokens[int(a)%len(d.tokens)]}
		}
		return VariableReceived{"none"}
	case 13:
		return SemaphoreRegister{d.caller(b), name, int(a%2) + 1, time.Duration(b%2) * 30 * time.Second}
	case 14, 15, 16:
		return SemaphoreAcquire{d.caller(b), name, lease}
	case 17:
		return SemaphoreRelease{d.caller(b), name, lease, a&8 != 0}
	case 18:
		return SemaphoreRefresh{d.caller(b), name, []string{lease, "l0"}}
	case 19:
		return SemaphoreClose{d.caller(b), name}
	case 20:
		return FlagSet{d.caller(b), name}
	case 21:
		return FlagClear{d.caller(b), name}
	case 22:
		return FlagWait{d.caller(b), name}
	case 23:
		return MultiAcquire{d.caller(b), []wire.Key{wire.IntKey(int64(a % 3)), wire.IntKey(int64(a >> 2 % 3)), wire.IntKey(7)}, lease, int(a >> 5)}
	case 24:
		return MultiRelease{d.caller(b), lease}
	case 25:
		t := Ticket(int(a)<<8+int(b)) % (d.next + 1)
		if a%2 == 0 {
			delete(d.open, t)
			return Leave{t}
		}
		return Expire{t}
	case 26:
		switch a % 3 {
		case 0:
			return ClientGone{fuzzOwners[b%2].Client, "h"}
		case 1:
			return WorkerGone{"h"}
		}
		return ConnClosed{fuzzOwners[2+b%2]}
	}

	d.now = d.now.Add(time.Duration(a) * time.Second)
	return Tick{}
}

// recordWait records which primitive the event's caller may have to wait for.
func (d *driver) recordWait(e Event) {
	switch e := e.(type) {
	case SemaphoreAcquire:
		d.waitsFor[e.Ticket] = "semaphore " + e.Name.String()
	case QueuePut:
		d.waitsFor[e.Ticket] = "room in " + e.Name.String()
	case QueueGet:
		d.waitsFor[e.Ticket] = "items of " + e.Name.String()
	}
}

// checkServedInOrder checks that a granted request was the oldest one waiting for its primitive.
func (d *driver) checkServedInOrder(t *testing.T, a Reply) {
	l := d.waitsFor[a.Ticket]
	if l == "" || !a.OK || a.Ticket == d.next { // a request granted immediately may already hold it
		return
	}

	for o := range d.open {
		if o < a.Ticket && d.waitsFor[o] == l {
			t.Fatalf("ticket %d is served before %d, for %s", a.Ticket, o, l)
		}
	}
}

func (d *driver) readReplies(t *testing.T) {
	out := d.m.Drain()
	d.records = append(d.records, out.Records...)
	fmt.Fprintf(&d.history, "%+v\n", out)

	for _, a := range out.Replies {
		d.checkServedInOrder(t, a)
		if !d.open[a.Ticket] {
			t.Fatalf("ticket %d is answered twice, or was never open: %+v", a.Ticket, a)
		}

		delete(d.open, a.Ticket)
		if a.Token != "" {
			d.tokens = append(d.tokens, a.Token)
		}
	}
}

// FuzzMachine sends random requests. Each must receive exactly one response, no limit may
// be exceeded, and no state may remain once all owners have gone.
func FuzzMachine(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, 0, 1, 4, 0, 2, 7, 0, 1, 6, 0, 0})
	f.Add([]byte{13, 0, 0, 14, 0, 0, 14, 0, 1, 26, 0, 0, 27, 200, 0, 17, 0, 1})
	f.Add([]byte{23, 100, 0, 23, 100, 1, 24, 0, 0, 23, 200, 2, 25, 1, 3, 26, 1, 0, 26, 2, 0})
	f.Add([]byte{10, 0, 0, 9, 0, 1, 12, 0, 0, 11, 0, 0, 22, 0, 0, 20, 0, 0, 21, 0, 0})
	f.Fuzz(checkRun)
}

// TestMachine_RandomRequests runs the fuzz driver with fixed seeds.
func TestMachine_RandomRequests(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 1))
		raw := make([]byte, 3*(1+r.IntN(200)))
		for i := range raw {
			raw[i] = byte(r.IntN(256))
		}
		checkRun(t, raw)
	}
}

func checkRun(t *testing.T, raw []byte) {
	if first := runOnce(t, raw); first != runOnce(t, raw) {
		t.Fatal("the same requests get other answers, or in another order")
	}
}

// runOnce drives the machine and returns its complete output.
func runOnce(t *testing.T, raw []byte) string {
	d := &driver{m: New(Config{}), now: 1e18, open: map[Ticket]bool{}, waitsFor: map[Ticket]string{}}
	for ; len(raw) >= 3; raw = raw[3:] {
		e := d.event(raw[0], raw[1], raw[2])
		d.recordWait(e)
		d.m.Apply(d.now, e)
		d.readReplies(t)
		mustCheck(t, d.m)

		for ticket := range d.open {
			if d.m.waiting[ticket] == nil {
				t.Fatalf("ticket %d is neither answered nor waits", ticket)
			}
		}
	}

	d.removeAllOwners(t)
	return d.history.String()
}

// removeAllOwners closes all sessions and advances the clock.
func (d *driver) removeAllOwners(t *testing.T) {
	for _, o := range fuzzOwners {
		if o.Client != "" {
			d.m.Apply(d.now, ClientGone{Client: o.Client, Host: o.Host})
			continue
		}
		d.m.Apply(d.now, ConnClosed{o})
		d.m.Apply(d.now, WorkerGone{o.Host})
	}

	d.readReplies(t)
	mustCheck(t, d.m)
	if len(d.open) > 0 {
		t.Fatalf("requests wait although all owners are gone: %v", d.open)
	}

	for _, name := range []wire.Key{wire.StrKey("x"), wire.StrKey("y")} {
		d.next += 3
		d.m.Apply(d.now, FlagClear{Caller{Ticket: d.next}, name})
		d.m.Apply(d.now, VariableDelete{name})
		if q := d.m.queues[name]; q != nil {
			d.m.Apply(d.now, QueueGet{Ticket: d.next + 1, Owner: Owner{Client: "Z"}, Name: name, All: true})
		}
	}

	d.m.Apply(d.now, ClientGone{Client: "Z"})
	for range 3 {
		d.now = d.now.Add(time.Hour)
		d.m.Apply(d.now, Tick{})
	}

	if err := d.m.checkEmpty(); err != nil {
		t.Fatal(err)
	}
}
