package profile_test

import (
	"context"
	"fmt"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/wire"
)

func nameOf(pc uintptr) string { return runtime.FuncForPC(pc - 1).Name() }

// waitHere blocks until c is closed.
func waitHere(c chan struct{}) { <-c }

func TestGoroutines_Labels(t *testing.T) {
	end := make(chan struct{})
	defer close(end)

	for _, labels := range []pprof.LabelSet{pprof.Labels("slot", "7", "a", `"slot":"8"`), pprof.Labels("other", "7"), pprof.Labels()} {
		pprof.Do(t.Context(), labels, func(context.Context) { go waitHere(end) }) // goroutines inherit labels
	}

	r := profile.NewReader("slot")
	for {
		all, err := r.Read()
		if err != nil {
			t.Fatal(err)
		}

		found := map[string]int{}
		for _, g := range all {
			for _, pc := range g.Stack {
				if strings.HasSuffix(nameOf(pc), ".waitHere") {
					found[g.Label] += g.Count
				}
			}
		}

		if found["7"] == 1 && found[""] == 2 {
			return
		}
		if t.Context().Err() != nil || found["7"] > 1 {
			t.Fatalf("got %v", found)
		}
		runtime.Gosched() // the goroutines have not started yet
	}
}

func TestSamples_FilterByTimeAndGroup(t *testing.T) {
	calls := map[uintptr][]profile.Call{
		1: {{Function: "x/main.init.func2", Line: 3}, {Function: "x/main.(*T).outer", File: "main.go", Line: 9}},
		2: {{Function: "x/main.(*T).outer", File: "main.go", Line: 12}},
		4: {{Function: "x/main.init.func1", File: "task.go", Line: 1}},
		3: nil,
	}

	s := profile.NewSamples(5, func(stack []uintptr) []profile.Call { return calls[stack[0]] })
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	s.Add(at(0), 100, "old", []uintptr{1}) // evicted by the last sample
	s.Add(at(1), 1, "sum", []uintptr{1})
	s.Add(at(2), 2, "sum", []uintptr{2})
	s.Add(at(3), 50, "sum", []uintptr{3})
	s.Add(at(4), 4, "len", []uintptr{1})
	s.Add(at(5), 8, "sum", []uintptr{1})
	s.Add(at(6), 16, "max", []uintptr{4})

	for _, c := range []struct {
		start, stop time.Time
		group       string
		want        int64
	}{{want: 31}, {group: "sum", want: 11}, {start: at(2), stop: at(4), want: 6}, {start: at(3), group: "sum", want: 8}, {stop: at(0)}} {
		if got := s.Tree(c.start, c.stop, c.group).Count(); got != c.want {
			t.Errorf("%+v: %d samples, want %d", c, got, c.want)
		}
	}

	encoded, err := wire.BodyOpaque(s.Tree(at(0), at(9), ""))
	if err != nil {
		t.Fatal(err)
	}

	decoded, err := profile.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	decoded.Add(s.Tree(at(5), at(9), ""))

	var text strings.Builder
	write(&text, decoded, "")

	const want = `55
 max task.go:1 32
 (*T).outer main.go:9 23
  init.func2 :3 21
`
	if got := text.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func write(w *strings.Builder, t *profile.Tree, indent string) {
	if name, file, line := t.Describe(); name != "" {
		_, _ = fmt.Fprintf(w, "%s%s %s:%d ", indent, name, file, line)
	}
	_, _ = fmt.Fprintln(w, t.Count())
	for _, c := range t.Callees() {
		write(w, c, indent+" ")
	}
}
