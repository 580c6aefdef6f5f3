package graphplugin

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"

	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

// runtime is the runtime that workers need for the reader's tasks.
const runtime = "python"

// requestFrames encodes only the fields that the reader needs. The others, such as source
// code and span metadata, can be large.
func requestFrames(g *wire.UpdateGraph) ([][]byte, error) {
	frames, err := wire.EncodeFrames(&wire.UpdateGraph{
		ExprSer:          g.ExprSer,
		Keys:             g.Keys,
		InternalPriority: g.InternalPriority,
		Actors:           g.Actors,
		Annotations:      g.Annotations,
		WantsSteps:       g.WantsSteps,
	})
	if err != nil {
		return nil, fmt.Errorf("graph reader: encoding request: %w", err)
	}
	return frames, nil
}

// taskDefs converts the reader's tasks to the scheduler's type.
func taskDefs(tasks []*graphv1.Task) ([]wire.TaskDef, error) {
	c := converter{known: make(map[string]wire.Key, len(tasks))}
	out := make([]wire.TaskDef, len(tasks))
	for i, t := range tasks {
		if err := c.task(&out[i], t); err != nil {
			return nil, fmt.Errorf("graph reader: task %d of %d: %w", i, len(tasks), err)
		}
	}
	return out, nil
}

// converter interns keys, so that a task and its dependents share one copy.
type converter struct{ known map[string]wire.Key }

func (c *converter) task(def *wire.TaskDef, t *graphv1.Task) (err error) {
	*def = wire.TaskDef{
		Runtime:    runtime,
		Order:      t.Order,
		Priority:   t.Priority,
		Retries:    int(t.Retries),
		Workers:    t.Workers,
		AllowOther: t.AllowOtherWorkers,
		Actor:      t.Actor,
		Steps:      t.Steps,
	}

	if def.Key, err = c.key(t.Key); err != nil {
		return err
	}

	if len(t.Dependencies) > 0 {
		def.Dependencies = make([]wire.Key, len(t.Dependencies))
	}
	for i, d := range t.Dependencies {
		if def.Dependencies[i], err = c.key(d); err != nil {
			return err
		}
	}

	if len(t.Resources) > 0 {
		def.Resources = t.Resources
	}
	if len(t.RunSpec) > 0 {
		def.RunSpec = wire.Opaque{Raw: pickledPlaceholder(), Frames: t.RunSpec}
	}
	if len(t.Annotations) > 0 {
		def.Annotations = wire.Opaque{Raw: t.Annotations[0], Frames: t.Annotations[1:]}
	}

	return nil
}

// key decodes a key, or returns the interned copy.
func (c *converter) key(raw []byte) (wire.Key, error) {
	if k, ok := c.known[string(raw)]; ok {
		return k, nil
	}

	k, rest, err := wire.ParseKey(raw)
	if err != nil {
		return "", fmt.Errorf("key %x: %w", raw, err)
	}
	if len(rest) > 0 {
		return "", fmt.Errorf("key %x: %d trailing bytes", raw, len(rest))
	}

	c.known[string(raw)] = k
	return k, nil
}

// pickledPlaceholder returns {"__Pickled__": 0}, Dask's marker for a pickled value whose
// header is in frame 0.
func pickledPlaceholder() []byte {
	b := msgp.AppendMapHeader(nil, 1)
	b = msgp.AppendString(b, "__Pickled__")
	return msgp.AppendInt(b, 0)
}
