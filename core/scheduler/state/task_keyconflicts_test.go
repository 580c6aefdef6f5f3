package state

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func named(text string, digests ...int64) wire.TaskDef {
	d := taskDef(text)
	d.CallDigests = digests
	return d
}

func graphOf(client, wants string, defs ...any) UpdateGraph {
	e := graph(wants, defs...)
	e.Client = client
	return e
}

func TestNamedKey_RefusesOtherCall(t *testing.T) {
	s := newJournaled(t, "w")
	s.do(graph("y", named("x", 1), "y<-x"))
	s.finish("w", "x")
	s.finish("w", "y")
	s.crash()
	s.rejoin("w", "y")
	s.skip()

	s.do(graphOf("d", "y z other", named("x", 2), "y<-x", "z<-y", "other"))
	s.contains(s.said("d: y erred"), "key x already belongs to a different call")
	s.said("d: z erred")
	s.states("y memory", "z forgotten", "other processing")

	s.crash()
	s.do(ClientDesiresKeys{Client: "d", Keys: ks("y")})
	s.contains(s.said("d: y erred"), "different call")

	s.rejoin("w", "y")
	s.release("y")
	s.do(graphOf("d", "y", named("x", 2), "y<-x"))
	s.states("y waiting")
}

func TestNamedKey_SharesCallUnlessKnownToDiffer(t *testing.T) {
	for name, c := range map[string]struct{ first, second wire.TaskDef }{
		"one digest in common": {named("x", 1, 2), named("x", 3, 2)},
		"first has none":       {named("x"), named("x", 1)},
		"second has none":      {named("x", 1), named("x")},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("w")
			s.do(graph("x", c.first))
			s.finish("w", "x")

			s.do(graphOf("d", "y", c.second, named("y<-x", 9)))
			s.states("y processing")
		})
	}
}

func TestScatter_LostValueIsNotRecomputed(t *testing.T) {
	for name, prepare := range map[string]func(s *journaled){
		"waiting":  func(*journaled) {},
		"running":  func(s *journaled) { s.finish("w", "a") },
		"finished": func(s *journaled) { s.finish("w", "a"); s.finish("w", "x") },
		"failed":   func(s *journaled) { s.fail("w", "a") },
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				s := newJournaled(t, "w")
				s.submit("x", "a", "x<-a")
				prepare(s)

				e := scatterTo("w", "x")
				e.Replace = true
				s.do(e)
				s.states("x memory", "a forgotten")

				if restarts {
					s.crash()
					s.rejoin("w", "")
				} else {
					s.lose("w")
				}
				s.states("x forgotten")
			})
		}
	}
}

func TestScatter_ReplacesReleasedInput(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.finish("w", "y")

	e := scatterTo("w", "x")
	e.Replace = true
	s.do(e)
	s.release("x")
	s.lose("w")
	s.states("x forgotten", "y forgotten")
}

func TestNamedKey_IsSharedByPythonVersions(t *testing.T) {
	s := newScript(t)
	for i, version := range []string{"3.14", "3.15"} {
		s.do(AddClient{ID: version, Python: wire.PythonProgram{Version: version}})
		d := named("x", int64(i))
		d.Runtime = pythonRuntime
		s.do(graphOf(version, "x", d))
	}

	if n := s.m.tasks.Get(wire.StrKey("x")).whoWants.len(); n != 2 {
		t.Errorf("%d clients want the key, want 2", n)
	}
}
