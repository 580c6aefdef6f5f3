package exec

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"slices"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// Program returns the ID of the executable that contains the task's function, or of the
// environment that a Python task's client sent. It is "" if there is none or it cannot be read.
func (r *Run) Program() string {
	switch {
	case r.msg.Runtime == RuntimePython:
		return r.environment()
	case r.msg.Runtime == RuntimeGo && r.msg.Program != "":
		return r.msg.Program
	}

	if runtime := r.executor.settings.Runtimes.Find(r.msg.Runtime); runtime != nil && runtime.Program != "" {
		return runtime.Program
	}

	id, _ := program.Self()
	return id
}

// environment returns the ID of a Python task's environment, or "" if that was not sent.
func (r *Run) environment() string {
	s := &r.executor.settings
	program, isNamed := wire.ParsePythonProgram(r.msg.Program)
	if !isNamed && s.Environment != nil {
		program.Environment = s.Environment()
	}
	return cmp.Or(program.Environment, s.BaseEnvironment)
}

// fingerprintFormat changes when fingerprints cover more, so that no stored result matches by omission.
const fingerprintFormat = "2"

// Fingerprint returns a hash of everything that determines the result of a pure task.
// Inputs count by value, because their keys may be reused for other values.
func (r *Run) Fingerprint() (string, error) {
	if err := r.CheckPure(); err != nil {
		return "", err
	}

	h := sha256.New()
	hashParts(h, []byte(fingerprintFormat), []byte(r.msg.Runtime), []byte(r.Program()), []byte(r.key))

	var names pickledNames // nil unless the task is for Python

	// Only Python's run spec is hashed. The keys of other runtimes are verified hashes of theirs.
	if r.msg.Runtime == RuntimePython {
		hashParts(h, partsOf(r.msg.RunSpec)...)

		names = pickledNames{}
		if err := names.add(r.msg.RunSpec); err != nil {
			return "", err
		}
	} else if r.Program() == "" {
		_, err := program.Self()
		return "", err
	}

	order := make([]int, len(r.inputs))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(r.inputs[a].key, r.inputs[b].key) })

	addToHash := func(key wire.Key, value any) error { return hashInput(h, names, key, value) }
	for _, i := range order {
		if err := r.EncodeInput(i, addToHash); err != nil {
			return "", fmt.Errorf("input %s: %w", r.inputs[i].key, err)
		}
	}

	if names != nil {
		code, err := r.pythonCode(names)
		if err != nil {
			return "", fmt.Errorf("its code cannot be identified: %w", err)
		}
		hashParts(h, []byte(code))
	}

	return hex.EncodeToString(h.Sum(nil)), nil
}

func hashInput(h hash.Hash, names pickledNames, key wire.Key, value any) error {
	return sharedmemory.CatchReadError(func() error {
		o, err := values.Export(value)
		if err != nil {
			return err
		}
		hashParts(h, []byte(key))
		hashParts(h, partsOf(o)...)

		if names != nil { // the methods of an input are code too
			if err := names.add(o); err != nil {
				return err
			}
		}
		return checkStateless(o)
	})
}

// hashParts writes parts with their lengths, so that different lists cannot collide.
func hashParts(h hash.Hash, parts ...[]byte) {
	_, _ = h.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(parts))))
	for _, p := range parts {
		_, _ = h.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(p))))
		_, _ = h.Write(p)
	}
}
