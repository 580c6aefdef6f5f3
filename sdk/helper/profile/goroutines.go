package profile

import (
	"bytes"
	"runtime/pprof"
	"strconv"
)

// Goroutines is a group of goroutines with identical stacks.
type Goroutines struct {
	Count int
	Label string    // value of the requested label, or "" if it is not set
	Stack []uintptr // program counters, innermost first; valid until the next Read
}

// Reader samples the goroutines of this process. It stops the world only briefly,
// regardless of their number.
type Reader struct {
	label  []byte // label key as it appears in the profile text
	text   bytes.Buffer
	all    []Goroutines
	stacks []uintptr
}

// NewReader returns a Reader that reports the values of the given label. See
// [pprof.SetGoroutineLabels].
func NewReader(label string) *Reader { return &Reader{label: []byte(strconv.Quote(label) + `:"`)} }

// Read returns all goroutines. It takes a few microseconds per goroutine.
func (r *Reader) Read() ([]Goroutines, error) {
	r.text.Reset()
	if err := pprof.Lookup("goroutine").WriteTo(&r.text, 1); err != nil {
		return nil, err
	}

	r.all = r.all[:0]
	r.stacks = r.stacks[:0]

	for line := range bytes.Lines(r.text.Bytes()) {
		switch {
		case line[0] >= '0' && line[0] <= '9':
			r.readStack(line)
		case len(r.all) > 0 && bytes.HasPrefix(line, []byte("# labels:")):
			r.all[len(r.all)-1].Label = r.readLabel(line)
		}
	}

	return r.all, nil
}

// readStack parses a line such as "2 @ 0x47b0ce 0x4f1c2a".
func (r *Reader) readStack(line []byte) {
	count, counters, _ := bytes.Cut(line, []byte(" @ "))
	n, err := strconv.Atoi(string(count))
	if err != nil {
		return
	}

	start := len(r.stacks)
	for word := range bytes.FieldsSeq(counters) {
		if pc, err := strconv.ParseUint(string(word), 0, 64); err == nil {
			r.stacks = append(r.stacks, uintptr(pc))
		}
	}
	r.all = append(r.all, Goroutines{Count: n, Stack: r.stacks[start:len(r.stacks):len(r.stacks)]})
}

// readLabel extracts the label's value from a line such as `# labels: {"name":"value",
// "other":"x"}`.
func (r *Reader) readLabel(line []byte) string {
	_, value, _ := bytes.Cut(line, r.label)
	value, _, _ = bytes.Cut(value, []byte(`"`))
	return string(value)
}
