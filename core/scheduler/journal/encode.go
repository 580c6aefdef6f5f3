package journal

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tinylib/msgp/msgp"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/sdk/wire"
)

// A group is a sequence of fields, each a tag and a value. Tags are stored, so they must
// never change. Readers skip unknown tags.
//
// These fields hold bytes.
const (
	tagCluster = 1 // in the first group of a file

	// Each of these begins a record.
	tagGraph   = 2 // client
	tagData    = 3 // empty
	tagWant    = 4 // client
	tagRelease = 5 // client
	tagAmend   = 6 // key
	tagPut     = 7 // table
	tagDelete  = 8 // table

	tagKey          = 16
	tagValue        = 17
	tagGraphProgram = 18
	tagGraphPython  = 19
	tagGraphLineage = 20

	tagTask            = 32 // key; begins a task of a graph
	tagRunSpec         = 33
	tagRunSpecFrame    = 34
	tagRuntime         = 35
	tagProgram         = 36
	tagDependency      = 37
	tagWorker          = 38
	tagResource        = 39
	tagAnnotations     = 40
	tagAnnotationFrame = 41
	tagSharedFrame     = 42 // a frame of a run spec that later tasks of the group may repeat
	tagFunction        = 43
)

// These fields hold a number.
const (
	firstNumberTag = 128

	tagEpoch      = 128 // in the first group of a file
	tagCount      = 129 // of the record's tasks or keys
	tagGeneration = 130
	tagOrder      = 131
	tagPriority   = 132
	tagRetries    = 133
	tagAllowOther = 134
	tagAmount     = 135 // of the preceding resource
	tagActor      = 136
	tagTimeout    = 137
	tagSameFrame  = 138 // repeats a tagSharedFrame, counted from 0 in each group

	tagKeyGeneration = 139 // of a graph's tasks or of scattered keys
	tagCallDigest    = 140
)

// bufferSize is how much is collected for a frame, and the size from which values are
// written without being copied.
const bufferSize = 256 << 10

// encoder writes groups of records as frames.
type encoder struct {
	frameWriter
	b      []byte // room for a frame header, and the payload so far
	values *msgpack.Encoder
	value  bytes.Buffer
	shared map[frameID]int64 // numbers of the group's shared frames
}

// frameID identifies the memory of a frame.
type frameID struct {
	start *byte
	size  int
}

func idOf(frame []byte) frameID {
	if len(frame) == 0 {
		return frameID{}
	}
	return frameID{start: &frame[0], size: len(frame)}
}

// begin writes the version line and the group that identifies the file.
func (e *encoder) begin(version string, epoch wire.Epoch) {
	e.b = make([]byte, headerSize)
	e.values = msgpack.NewEncoder(&e.value)
	e.values.UseCompactInts(true)

	e.write([]byte(version))
	e.text(tagCluster, epoch.Cluster)
	e.number(tagEpoch, epoch.Number)
	e.flush(frameLast, nil)
}

// group writes and syncs records.
func (e *encoder) group(records []record.Record) error {
	defer func() { e.shared = nil }()

	for _, r := range records {
		if e.err != nil {
			return e.err
		}
		e.record(r)
	}

	e.flush(frameLast, nil)
	e.sync()
	return e.err
}

func (e *encoder) flush(kind byte, rest []byte) {
	e.frame(kind, e.b, rest)
	e.b = e.b[:headerSize]
}

func (e *encoder) field(tag byte, n int64) {
	if len(e.b) >= bufferSize {
		e.flush(frameMore, nil)
	}

	if n >= 0 && n < 128 {
		e.b = append(e.b, tag, byte(n))
	} else {
		e.b = msgp.AppendInt64(append(e.b, tag), n)
	}
}

// number writes a field unless it is zero.
func (e *encoder) number(tag byte, n int64) {
	if n != 0 {
		e.field(tag, n)
	}
}

func (e *encoder) float(tag byte, f float64) { e.number(tag, int64(math.Float64bits(f))) }

func (e *encoder) flag(tag byte, set bool) {
	if set {
		e.field(tag, 1)
	}
}

func (e *encoder) text(tag byte, s string) {
	if len(s) >= bufferSize {
		e.bytes(tag, []byte(s))
		return
	}
	e.field(tag, int64(len(s)))
	e.b = append(e.b, s...)
}

func (e *encoder) optionalText(tag byte, s string) {
	if s != "" {
		e.text(tag, s)
	}
}

func (e *encoder) bytes(tag byte, b []byte) {
	e.field(tag, int64(len(b)))
	if len(b) < bufferSize {
		e.b = append(e.b, b...)
		return
	}

	for len(b) > 0 {
		n := min(len(b), maxPayload-len(e.b))
		e.flush(frameMore, b[:n])
		b = b[n:]
	}
}

func (e *encoder) record(r record.Record) {
	switch r := r.(type) {
	case *record.Graph:
		e.graph(r)
	case *record.Data:
		e.keys(tagData, "", r.Keys)
		e.number(tagKeyGeneration, r.KeyGeneration)
	case *record.Want:
		e.keys(tagWant, r.Client, r.Keys)
	case *record.Release:
		e.keys(tagRelease, r.Client, r.Keys)
	case *record.Amend:
		e.text(tagAmend, string(r.Key))
		e.marshal("the changes to a task", &r.Amendment)
	case *record.Put:
		e.text(tagPut, r.Table)
		e.text(tagKey, r.Key)
		e.marshal(r.Table, r.Value)
	case *record.Delete:
		e.text(tagDelete, r.Table)
		e.text(tagKey, r.Key)
	default:
		e.err = fmt.Errorf("cannot encode a record of type %T", r)
	}
}

func (e *encoder) keys(tag byte, client string, keys []wire.Key) {
	e.text(tag, client)
	e.number(tagCount, int64(len(keys)))
	for _, k := range keys {
		e.text(tagKey, string(k))
	}
}

func (e *encoder) marshal(what string, v any) {
	if unknown, ok := v.(unknownValue); ok {
		e.bytes(tagValue, unknown)
		return
	}

	err := e.values.Encode(v)
	if size := int64(e.value.Len()); size > math.MaxUint32 { // msgpack lengths would overflow
		err = fmt.Errorf("its size of %d bytes exceeds the limit of 4 GiB", size)
	}
	if err != nil && e.err == nil {
		e.err = fmt.Errorf("encode %s: %w", what, err)
	}

	e.bytes(tagValue, e.value.Bytes())
	e.value.Reset()
	if e.value.Cap() > maxPayload {
		e.value = bytes.Buffer{}
	}
}

func (e *encoder) graph(g *record.Graph) {
	e.text(tagGraph, g.Client)
	e.optionalText(tagGraphProgram, g.Program)
	e.optionalText(tagGraphPython, g.Python)
	e.optionalText(tagGraphLineage, g.Lineage)
	e.float(tagGeneration, g.Generation)
	e.number(tagKeyGeneration, g.KeyGeneration)
	e.number(tagCount, int64(len(g.Tasks)))

	var lost []*record.Amend
	for i := range g.Tasks {
		if err := e.task(&g.Tasks[i]); err != nil {
			reason := fmt.Sprintf("the scheduler restarted, and task %s could not be saved: %v", g.Tasks[i].Key, err)
			lost = append(lost, &record.Amend{Key: g.Tasks[i].Key, Lost: reason})
		}
	}

	for _, a := range lost {
		e.record(a)
	}
}

// task writes a task. If that returns an error, the task has no run spec.
func (e *encoder) task(t *wire.TaskDef) error {
	e.text(tagTask, string(t.Key))
	e.optionalText(tagRuntime, t.Runtime)
	e.optionalText(tagProgram, t.Program)

	for _, k := range t.Dependencies {
		e.text(tagDependency, string(k))
	}

	e.number(tagOrder, t.Order)
	e.float(tagPriority, t.Priority)
	e.number(tagRetries, int64(t.Retries))

	for _, w := range t.Workers {
		e.text(tagWorker, w)
	}

	e.flag(tagAllowOther, t.AllowOther)
	if len(t.Resources) > 0 {
		for _, name := range slices.Sorted(maps.Keys(t.Resources)) {
			e.text(tagResource, name)
			e.float(tagAmount, t.Resources[name])
		}
	}

	for _, digest := range t.CallDigests {
		e.field(tagCallDigest, digest)
	}

	for _, name := range t.Functions {
		e.text(tagFunction, name)
	}

	e.flag(tagActor, t.Actor)
	e.float(tagTimeout, t.Timeout)
	if err := e.opaque(tagAnnotations, tagAnnotationFrame, t.Annotations); err != nil {
		return err
	}

	if sharedspec.Is(t.RunSpec) || (len(t.RunSpec.Frames) > 1 && t.RunSpec.Nbytes() >= minSharedSpec) {
		e.sharedSpec(t.RunSpec)
		return nil
	}

	return e.opaque(tagRunSpec, tagRunSpecFrame, t.RunSpec)
}

// minSharedSpec is the size in bytes from which any run spec's frames may belong to other tasks too.
const minSharedSpec = 64 << 10

// sharedSpec writes a run spec whose frames, apart from the header, may also belong to other tasks.
func (e *encoder) sharedSpec(spec wire.Opaque) {
	e.bytes(tagRunSpec, spec.Raw)
	e.bytes(tagRunSpecFrame, spec.Frames[0])
	if e.shared == nil {
		e.shared = map[frameID]int64{}
	}

	for _, f := range spec.Frames[1:] {
		if n, ok := e.shared[idOf(f)]; ok {
			e.field(tagSameFrame, n)
			continue
		}
		e.shared[idOf(f)] = int64(len(e.shared))
		e.bytes(tagSharedFrame, f)
	}
}

func (e *encoder) opaque(rawTag, frameTag byte, o wire.Opaque) error {
	o, err := record.Encoded(o)
	if err != nil {
		return err
	}
	if len(o.Raw) > 0 {
		e.bytes(rawTag, o.Raw)
	}

	for _, f := range o.Frames {
		e.bytes(frameTag, f)
	}
	return nil
}
