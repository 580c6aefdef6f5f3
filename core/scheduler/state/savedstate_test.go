package state

import (
	"bytes"
	"encoding/gob"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func all(string) bool { return true }

// restart replaces the machine with one restored from its saved state. Workers keep only
// their results and reconnect in random order.
func (w *world) restart() {
	var file bytes.Buffer
	if err := gob.NewEncoder(&file).Encode(w.m.Save(all)); err != nil {
		w.t.Fatal(err)
	}
	var saved Saved
	if err := gob.NewDecoder(&file).Decode(&saved); err != nil {
		w.t.Fatal(err)
	}
	before := w.m
	w.m = New(before.config)
	held := w.held
	w.held, w.mail, w.running, w.operations = map[string]map[wire.Key]bool{}, map[string][]wire.Msg{}, map[string][]*wire.ComputeTask{}, map[int64]string{}
	w.apply(Restore{saved})
	for _, k := range before.Keys() {
		was, _ := before.State(k)
		if now, _ := w.m.State(k); was == Memory && now != Memory || was == Erred && now != Erred {
			a, _ := before.Task(k)
			b, _ := w.m.Task(k)
			w.t.Fatalf("%+v\n%+v %v", a, b, w.m.Story(k))
		}
	}
	w.apply(AddClient{ID: "c"})
	for _, k := range w.m.Wants("c") {
		w.apply(ReportKey{Client: "c", Key: k})
	}
	for i, r := range saved.Workers {
		a := r.Address
		if held[a] == nil { // already away, and has since exited
			continue
		}
		switch w.rng.IntN(6) {
		case 0: // exited during the restart
			continue
		case 1: // replaced by its nanny
			r.Address += "1"
			w.held[r.Address] = map[wire.Key]bool{}
		default:
			w.held[a] = held[a]
			for k := range held[a] {
				r.Held = append(r.Held, wire.KeySize{Key: k, Nbytes: 7})
			}
		}
		r.Status = "running"
		w.apply(r)
		for range 10 * i {
			w.step()
		}
	}
}

func TestActorsSurviveARestart(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a", actorDef("a"))
	s.finish("w", "a")
	saved := s.m.Save(all)
	s.m = New(s.m.config)
	s.do(Restore{saved})
	back := saved.Workers[0]
	back.Status, back.Held = "running", wire.KeySizes{{Key: ks("a")[0], Nbytes: 1}}
	s.do(back)
	if state, _ := s.m.State(ks("a")[0]); state != Memory || s.m.Actors("w") != 1 {
		t.Errorf("the actor is %v, and w has %d actors", state, s.m.Actors("w"))
	}
	s.lose("w")
	if state, _ := s.m.State(ks("a")[0]); state != Erred {
		t.Errorf("the actor is %v after the end of its worker", state)
	}
}

func TestRestartedSchedulersGoOn(t *testing.T) {
	for seed := range uint64(25) {
		w := newWorld(t, seed)
		w.join()
		for range 3 {
			for range 700 {
				w.step()
			}
			w.restart()
		}
		w.now = w.now.Add(awayTimeout + time.Second)
		w.apply(Tick{})
		w.finish()
		for _, k := range w.m.Wants("c") {
			s, _ := w.m.State(k)
			if s != Memory && s != Erred || w.latest[k] != s.String() {
				t.Fatalf("seed %d: %v ends %v, the client was told %q", seed, k, s, w.latest[k])
			}
		}
		w.apply(RemoveClient{ID: "c"})
		if ks := w.m.Keys(); len(ks) > 0 {
			t.Fatalf("seed %d: %d tasks are left that nobody wants: %v", seed, len(ks), ks)
		}
	}
}
