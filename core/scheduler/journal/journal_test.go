package journal

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestRestarts(t *testing.T) {
	o := Options{Directory: filepath.Join(t.TempDir(), "schedulers", "j")}
	for i := range 20 {
		j, r, err := Open(t.Context(), o)
		if err != nil || len(r.State.Tasks()) != i || len(record.Clients.All(r.State)) != i || r.Clean != (i > 0) {
			t.Fatal(i, r, err)
		}
		if e := j.Begin(); e.Number != int64(i+1) {
			t.Fatal(e)
		}
		k := wire.StrKey(fmt.Sprint(i))
		j.Append([]record.Record{
			&record.Graph{Tasks: []wire.TaskDef{{Key: k, RunSpec: wire.StringOpaque("x")}}}, &record.Want{Client: "c", Keys: []wire.Key{k}},
			&record.Amend{Key: k, Amendment: record.Amendment{Failure: &record.Failure{Origin: k}}}, record.Clients.Put(string(k), record.Client{}),
		})
		if err := j.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}
