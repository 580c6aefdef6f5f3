package coord

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func locks(names ...string) (ks []wire.Key) {
	for _, n := range names {
		ks = append(ks, wire.StrKey(n))
	}
	return ks
}

func TestMultiLock(t *testing.T) {
	w := newFixture(t)
	multi := func(o Owner, id string, need int, names ...string) Ticket {
		return w.apply(MultiAcquire{w.newCaller(o), locks(names...), id, need})
	}
	w.expect(multi(ann, "1", 2, "a", "b"), "ok")

	second := multi(bob, "2", 2, "b", "c")
	third := multi(eve, "3", 1, "a", "c")
	w.expect(second, "waits")
	w.expect(third, "waits")
	w.expect(multi(ann, "4", 1, "a", "d"), "ok") // d is free, so a is no longer needed
	w.expect(multi(ann, "1", 1, "z"), "ValueError")
	w.expect(multi(ann, "5", 3, "a", "b"), "ValueError")
	w.expect(multi(ann, "5", 0), "ValueError")
	w.expect(w.apply(MultiRelease{w.newCaller(bob), "2"}), "KeyError")

	w.apply(ClientGone{Client: "ann"})
	w.expect(second, "ok")
	w.expect(third, "ok")

	w.apply(Expire{second})
	w.expect(w.apply(MultiRelease{w.newCaller(bob), "2"}), "ok")
	w.expect(w.apply(MultiRelease{w.newCaller(bob), "2"}), "KeyError")

	w.apply(ConnClosed{eve})
	w.apply(WorkerGone{"h"})

	w.advance(time.Minute)
	if err := w.m.checkEmpty(); err != nil {
		t.Error(err)
	}
}
