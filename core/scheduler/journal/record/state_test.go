package record

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// The model knows only who wants what, which shows lost lookups and lists that are wrongly shared.
func TestState_RandomRecordsAndSnapshots(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := &State{}
	model := map[wire.Key][]string{}
	for round := range 50 {
		for range 200 {
			client := fmt.Sprint(r.IntN(3))
			first := r.IntN(500)
			keys := []wire.Key{wire.IntKey(int64(first)), wire.IntKey(int64(first + 1))}
			wants := r.IntN(3) == 0
			if wants {
				s.Apply(&Graph{Tasks: []wire.TaskDef{{Key: keys[1]}, {Key: keys[0], Order: int64(round)}}}, &Want{client, keys})
			} else {
				s.Apply(&Release{client, keys})
			}

			for _, k := range keys {
				if !wants {
					model[k] = slices.DeleteFunc(model[k], func(c string) bool { return c == client })
				} else if !slices.Contains(model[k], client) {
					model[k] = append(model[k], client)
				}

				if len(model[k]) == 0 {
					delete(model, k)
				}
			}
		}

		copied := &State{}
		copied.Apply(s.Records()...)

		got, want := copied.Tasks(), s.Tasks()
		if len(got) != len(model) || len(want) != len(model) {
			t.Fatalf("round %d: %d tasks, %d in the copy, want %d", round, len(want), len(got), len(model))
		}

		for i, task := range got {
			if !slices.Equal(task.Clients, model[task.Key]) || !reflect.DeepEqual(task.Definition, want[i].Definition) {
				t.Fatalf("round %d: got %+v, want %+v", round, task, want[i])
			}
		}

		if round%5 == 0 {
			s = copied
		}
	}
}
