package journal

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/tinylib/msgp/msgp"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// unknownValue is the encoded value of an entry in a table that only a later release has.
type unknownValue []byte

// errMalformed means that frames with correct checksums do not hold valid records.
var errMalformed = errors.New("malformed record")

const (
	// Small values share blocks of blockSize bytes. That saves allocations, and a value
	// that stays alive pins little else.
	blockSize = 4 << 10

	// A large graph is read as several graphs of graphPart tasks, for the same reasons.
	graphPart = 1024
)

// decoder reads groups of records from frames.
type decoder struct {
	frameReader
	epoch wire.Epoch

	b    []byte // rest of the current frame
	last bool   // the current frame ends the group
	err  error

	tag  byte // the current field; 0 at the end of the group and after an error
	n    int64
	data []byte // valid until the next field
	own  bool   // data was allocated for this field

	records  []record.Record
	names    map[string]string
	texts    strings.Builder
	block    []byte
	keys     []wire.Key
	deps     []wire.Key
	lastKey  wire.Key
	recent   [64]string // the latest name, by tag
	graphs   []record.Graph
	wants    []record.Want
	releases []record.Release
	tasks    []wire.TaskDef
	shared   [][]byte // the group's shared frames
}

// group returns the records of the next group. The slice is valid until the next call.
func (d *decoder) group() ([]record.Record, error) {
	clear(d.records)
	d.records = d.records[:0]
	d.shared = nil
	d.last = false

	d.advance()
	for d.tag != 0 {
		d.record()
	}
	return d.records, d.err
}

// fill reports whether the group has more bytes, and makes some available.
func (d *decoder) fill() bool {
	for len(d.b) == 0 && !d.last && d.err == nil {
		d.b, d.last, d.err = d.next()
	}
	return len(d.b) > 0 && d.err == nil
}

func (d *decoder) fail(err error) {
	d.tag = 0
	if d.err == nil {
		d.err = fmt.Errorf("%w: %w", errMalformed, err)
	}
}

// advance reads the next field.
func (d *decoder) advance() {
	// Fast path: a value of under 128 bytes that lies within the current frame.
	b := d.b
	if len(b) >= 2 && b[0] != 0 && b[0] < firstNumberTag && b[1] < 128 && int(b[1])+2 <= len(b) && d.err == nil {
		d.tag = b[0]
		d.data = b[2 : 2+b[1]]
		d.own = false
		d.b = d.b[2+b[1]:]
		return
	}

	d.tag = 0
	d.own = false
	if !d.fill() {
		return
	}

	var err error
	d.tag = d.b[0]
	d.n, d.b, err = msgp.ReadInt64Bytes(d.b[1:])

	switch {
	case err != nil:
		d.fail(err)
	case d.tag >= firstNumberTag:
	case d.tag == 0 || d.n < 0:
		d.fail(fmt.Errorf("field %d has length %d", d.tag, d.n))
	case d.n <= int64(len(d.b)):
		d.data = d.b[:d.n]
		d.b = d.b[d.n:]
	default:
		d.readAcrossFrames()
	}
}

func (d *decoder) readAcrossFrames() {
	// The length is not trusted beyond the size of the file.
	d.data = make([]byte, 0, min(d.n, int64(len(d.b))+d.size-d.at.offset))
	d.own = true

	for int64(len(d.data)) < d.n {
		if !d.fill() {
			d.fail(errors.New("the group ends within a value"))
			return
		}
		n := min(int64(len(d.b)), d.n-int64(len(d.data)))
		d.data = append(d.data, d.b[:n]...)
		d.b = d.b[n:]
	}
}

// inRecord advances, and reports whether the field belongs to the current record.
func (d *decoder) inRecord() bool {
	d.advance()
	return d.tag > tagDelete
}

func (d *decoder) float() float64 { return math.Float64frombits(uint64(d.n)) }

// name returns a string that is likely to repeat.
func (d *decoder) name() string {
	recent := &d.recent[d.tag%byte(len(d.recent))]
	if *recent == string(d.data) {
		return *recent
	}

	s, ok := d.names[string(d.data)]
	if !ok {
		if d.names == nil || len(d.names) > 4096 {
			d.names = map[string]string{}
		}
		s = string(d.data)
		d.names[s] = s
	}

	*recent = s
	return s
}

func (d *decoder) key() wire.Key {
	if string(d.lastKey) == string(d.data) {
		return d.lastKey
	}
	if len(d.data) > blockSize/8 {
		return wire.Key(d.data)
	}

	if d.texts.Cap()-d.texts.Len() < len(d.data) {
		d.texts.Reset()
		d.texts.Grow(blockSize)
	}

	start := d.texts.Len()
	d.texts.Write(d.data)
	d.lastKey = wire.Key(d.texts.String()[start:])
	return d.lastKey
}

func (d *decoder) bytes() []byte {
	if d.own {
		return d.data
	}
	buf := allocSlice(&d.block, len(d.data), blockSize)
	return append(buf[:0], d.data...)
}

// allocSlice returns n zero values. If they are few, they are taken from a block of the given size.
func allocSlice[T any](block *[]T, n, size int) []T {
	if n == 0 || n > size/8 {
		return make([]T, n)
	}

	if len(*block) < n {
		*block = make([]T, size)
	}

	c := (*block)[:n:n]
	*block = (*block)[n:]
	return c
}

// allocValue returns a pointer to a copy of v in a block.
func allocValue[T any](block *[]T, v T) *T {
	p := &allocSlice(block, 1, 32)[0]
	*p = v
	return p
}

// record reads the record that begins at the current field.
func (d *decoder) record() {
	var r record.Record
	switch d.tag {
	case tagGraph:
		r = d.graph()
	case tagData:
		data := &record.Data{}
		data.Keys = d.keyList(&data.KeyGeneration)
		r = data
	case tagWant:
		r = allocValue(&d.wants, record.Want{Client: d.name(), Keys: d.keyList(nil)})
	case tagRelease:
		r = allocValue(&d.releases, record.Release{Client: d.name(), Keys: d.keyList(nil)})
	case tagAmend:
		a := &record.Amend{Key: d.key()}
		d.entry(&a.Amendment)
		r = a
	case tagPut:
		r = d.put()
	case tagDelete:
		r = &record.Delete{Table: d.name(), Key: d.entry(nil)}
	default:
		switch d.tag {
		case tagCluster:
			d.epoch.Cluster = string(d.data)
		case tagEpoch:
			d.epoch.Number = d.n
		}

		d.advance()
		return
	}

	d.records = append(d.records, r)
}

// keyList reads a record's keys, and their generation if that is not nil.
func (d *decoder) keyList(generation *int64) (keys []wire.Key) {
	for d.inRecord() {
		switch {
		case d.tag == tagCount && keys == nil:
			count := int(max(min(d.n, d.size/2), 0)) // not trusted beyond the size of the file
			keys = allocSlice(&d.keys, count, blockSize/16)[:0]
		case d.tag == tagKey:
			keys = append(keys, d.key())
		case d.tag == tagKeyGeneration && generation != nil:
			*generation = d.n
		}
	}
	return keys
}

func (d *decoder) put() *record.Put {
	p := &record.Put{Table: d.name()}
	p.Value = record.NewValue(p.Table)
	if p.Value != nil {
		p.Key = d.entry(p.Value)
		return p
	}

	var v unknownValue
	p.Key = d.entry(&v)
	p.Value = v
	return p
}

// entry reads a key, and decodes the value that follows it.
func (d *decoder) entry(value any) (key string) {
	for d.inRecord() {
		if d.tag == tagKey {
			key = string(d.data)
			continue
		}
		if d.tag != tagValue || value == nil {
			continue
		}
		if v, ok := value.(*unknownValue); ok {
			*v = d.bytes()
			continue
		}

		// Check the lengths first, since Unmarshal would allocate whatever they claim.
		if _, err := msgp.Skip(d.data); err != nil {
			d.fail(err)
			continue
		}
		if err := msgpack.Unmarshal(d.data, value); err != nil {
			d.fail(fmt.Errorf("%T: %w", value, err))
		}
	}

	return key
}

// graph returns the last part of a graph, and adds the others to the records.
func (d *decoder) graph() *record.Graph {
	g := allocValue(&d.graphs, record.Graph{Client: d.name()})
	var remaining int64
	for d.inRecord() && d.tag != tagTask {
		switch d.tag {
		case tagGraphProgram:
			g.Program = d.name()
		case tagGraphPython:
			g.Python = d.name()
		case tagGraphLineage:
			g.Lineage = d.name()
		case tagGeneration:
			g.Generation = d.float()
		case tagKeyGeneration:
			g.KeyGeneration = d.n
		case tagCount:
			remaining = d.n
		}
	}

	for ; d.tag == tagTask; remaining-- {
		if len(g.Tasks) == cap(g.Tasks) {
			if len(g.Tasks) > 0 {
				d.records = append(d.records, g)
				g = new(*g)
			}
			count := int(max(min(remaining, graphPart), 1))
			g.Tasks = allocSlice(&d.tasks, count, 16)[:0]
		}

		g.Tasks = g.Tasks[:len(g.Tasks)+1]
		d.task(&g.Tasks[len(g.Tasks)-1])
	}

	return g
}

// sharedFrame returns the frame that the current field defines or repeats.
func (d *decoder) sharedFrame() []byte {
	if d.tag == tagSharedFrame {
		d.shared = append(d.shared, d.bytes())
		return d.shared[len(d.shared)-1]
	}
	if d.n < 0 || d.n >= int64(len(d.shared)) {
		d.fail(fmt.Errorf("a task repeats frame %d of %d", d.n, len(d.shared)))
		return nil
	}
	return d.shared[d.n]
}

func (d *decoder) task(t *wire.TaskDef) {
	t.Key = d.key()
	d.deps = d.deps[:0]

	var resource string
	for d.inRecord() && d.tag != tagTask {
		switch d.tag {
		case tagRunSpec:
			t.RunSpec.Raw = d.bytes()
		case tagRunSpecFrame:
			t.RunSpec.Frames = append(t.RunSpec.Frames, d.bytes())
		case tagSharedFrame, tagSameFrame:
			t.RunSpec.Frames = append(t.RunSpec.Frames, d.sharedFrame())
		case tagRuntime:
			t.Runtime = d.name()
		case tagProgram:
			t.Program = d.name()
		case tagDependency:
			d.deps = append(d.deps, d.key())
		case tagOrder:
			t.Order = d.n
		case tagPriority:
			t.Priority = d.float()
		case tagRetries:
			t.Retries = int(d.n)
		case tagWorker:
			t.Workers = append(t.Workers, d.name())
		case tagAllowOther:
			t.AllowOther = d.n != 0
		case tagResource, tagAmount:
			if t.Resources == nil {
				t.Resources = wire.Resources{}
			}

			if d.tag == tagAmount {
				t.Resources[resource] = d.float()
			} else {
				resource = d.name()
				t.Resources[resource] = 0
			}
		case tagCallDigest:
			t.CallDigests = append(t.CallDigests, d.n)
		case tagFunction:
			t.Functions = append(t.Functions, d.name())
		case tagActor:
			t.Actor = d.n != 0
		case tagTimeout:
			t.Timeout = d.float()
		case tagAnnotations:
			t.Annotations.Raw = d.bytes()
		case tagAnnotationFrame:
			t.Annotations.Frames = append(t.Annotations.Frames, d.bytes())
		}
	}

	if len(d.deps) > 0 {
		t.Dependencies = allocSlice(&d.keys, len(d.deps), blockSize/16)[:len(d.deps)]
		copy(t.Dependencies, d.deps)
	}
}
