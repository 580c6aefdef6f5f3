//go:build python

package gdaskprogram_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestFunctionsSeeTheirTaskAndWhatTheWorkerClassHasForIt(t *testing.T) {
	p := start(t, "testdata/functions.py")
	annotations, err := task.EncodeValue(map[string]any{"colour": "red"})
	if err != nil {
		t.Fatal(err)
	}
	first, second := p.call("current"), p.call("current")
	first.Key, first.Priority, first.Annotations = wire.StrKey("a"), []float64{1, 2}, annotations
	first.Assigned = map[string]string{"gpu": "3", "größe": "\xff"}
	for i, run := range []programhost.Run{first, second} {
		r := p.run(run)[0] // in one batch, the second is returned unstarted if the first is slow
		want := []string{`[a [1 2] map[colour:red] map[gpu:3 größe:` + "\xff" + `]]`, `[current [] map[] map[]]`}[i]
		if got := fmt.Sprint(p.value(r, reflect.TypeFor[any]())); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := of[string](p, "current_elsewhere"); !strings.Contains(got, "no current task") {
		t.Errorf("got %q", got)
	}
}
