package exec

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// shortString is the pickle opcode that precedes the length and the bytes of a name.
	shortString = 0x8c

	maxName = 255 // bytes

	// maxPickledNames limits the modules that Python looks for.
	maxPickledNames = 50_000
)

var dottedName = lazyregexp.New(`^[\pL_][\pL\pN_.:]*$`)

// pickledNames holds the strings in a task's pickles that may name modules. They are found
// without parsing, because pickles nest, so some are only data.
type pickledNames map[string]bool

func (names pickledNames) add(o wire.Opaque) error {
	for _, part := range partsOf(o) {
		if isCompressionHeader(part) {
			return errors.New("its pickle is compressed, which hides the modules that it uses; turn off distributed.comm.compression")
		}

		names.addGlobals(part)
		for {
			_, part, _ = bytes.Cut(part, []byte{shortString})
			if len(part) == 0 {
				break
			}

			end := 1 + int(part[0])
			if end <= len(part) && dottedName().Match(part[1:end]) {
				names[string(part[1:end])] = true
			}
		}
	}

	if len(names) > maxPickledNames {
		return fmt.Errorf("it has %d strings that may name modules, and the limit is %d", len(names), maxPickledNames)
	}
	return nil
}

// addGlobals adds the modules that protocols before 4 name, as in "cmodule\nClass\n". PyTorch saves models that way.
func (names pickledNames) addGlobals(part []byte) {
	var previous []byte
	for line := range bytes.Lines(part) {
		line = line[:len(line)-1]
		if len(line) <= maxName && dottedName().Match(line) {
			names.addSuffixes(previous)
		}
		previous = line[max(0, len(line)-maxName):]
	}
}

// addSuffixes adds each name that follows the opcode "c" and extends to the end of line.
func (names pickledNames) addSuffixes(line []byte) {
	for i, b := range line {
		if b == 'c' && dottedName().Match(line[i+1:]) {
			names[string(line[i+1:])] = true
		}
	}
}

// isCompressionHeader reports whether part is a msgpack header that names one of Dask's codecs.
func isCompressionHeader(part []byte) bool {
	has := func(text string) bool { return bytes.Contains(part, []byte(text)) }
	return has("\xabcompression") && slices.ContainsFunc([]string{"\xa3lz4", "\xa4zlib", "\xa4zstd", "\xa6snappy"}, has)
}

// pythonCode returns the identity of the code that a Python task can reach from names.
func (r *Run) pythonCode(names pickledNames) (string, error) {
	identify := r.executor.settings.PythonCode
	if identify == nil {
		return "", nil
	}

	r.PauseTimeLimit() // the process may have to start
	defer r.ResumeTimeLimit()

	return identify(&r.ctx, r.msg.Program, slices.Collect(maps.Keys(names)))
}

// PythonSteps returns the sorted prefixes of the calls in a Python task.
func (r *Run) PythonSteps() ([]string, error) {
	list := r.executor.settings.PythonSteps
	if list == nil {
		return nil, errors.New("the worker has no Python process")
	}

	r.PauseTimeLimit() // the process may have to start
	defer r.ResumeTimeLimit()

	reply, err := list(&r.ctx, r.msg.Program, r.msg.RunSpec)
	if err != nil {
		return nil, err
	}

	decoded, err := task.DecodeValue(reply, reflect.TypeFor[[]string]())
	if err != nil {
		return nil, err
	}

	steps, _ := decoded.([]string)
	for i, name := range steps {
		steps[i] = wire.StrKey(name).Prefix()
	}

	slices.Sort(steps)
	return slices.Compact(steps), nil
}
