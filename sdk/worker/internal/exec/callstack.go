package exec

import (
	"bytes"
	"fmt"
	"maps"
	"runtime"
	"strconv"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// maxDumpBytes limits the size of a goroutine dump.
const maxDumpBytes = 64 << 20

// HandleCallStack handles Dask's call_stack operation for the tasks running in executors.
// The request's keys field selects tasks; if it is absent, all tasks are included.
func HandleCallStack(request wire.Opaque, executors ...*Executor) (wire.Opaque, error) {
	var selected map[wire.Key]bool
	if field, ok := request.Field("keys"); ok && !field.IsNil() {
		var keys wire.KeySet
		if _, err := keys.UnmarshalMsg(field.Raw); err != nil {
			return wire.Opaque{}, fmt.Errorf("worker: call_stack: invalid keys field: %w", err)
		}

		selected = make(map[wire.Key]bool, len(keys))
		for _, k := range keys {
			selected[k] = true
		}
	}

	var entries []byte
	n := uint32(0)
	for _, e := range executors {
		for k, stacks := range e.CallStacks(selected) {
			entries = append(entries, k...)
			entries = msgp.AppendArrayHeader(entries, uint32(len(stacks)))
			for _, s := range stacks {
				entries = msgp.AppendString(entries, s)
			}
			n++
		}
	}

	return wire.Opaque{Raw: append(msgp.AppendMapHeader(nil, n), entries...)}, nil
}

// CallStacks returns the current stacks of the running tasks in keys, or of all running
// tasks if keys is nil. Each entry holds the stack of the task's goroutine followed by
// its descendants' stacks. Tasks in program hosts are omitted, since the program hosts
// report them.
func (e *Executor) CallStacks(keys map[wire.Key]bool) map[wire.Key][]string {
	before := e.goroutines()
	maps.DeleteFunc(before, func(r *Run, _ uint64) bool { return r.remote != nil })
	if len(before) == 0 {
		return nil
	}

	ids := map[uint64]bool{}
	for _, id := range before {
		ids[id] = true
	}

	stacks := stacksOf(dumpGoroutines(), ids)

	// Keep only the runs that had the same goroutine before and after the dump.
	after := e.goroutines()
	found := map[wire.Key][]string{}
	for r, id := range before {
		idAfter, running := after[r]
		selected := keys == nil || keys[r.key]
		if s := stacks[id]; len(s) > 0 && running && idAfter == id && selected {
			found[r.key] = s
		}
	}
	return found
}

// goroutineID returns the calling goroutine's ID as it appears in stack dumps. It is
// slow, so each slot calls it only once.
func goroutineID() uint64 {
	var header [64]byte
	n := runtime.Stack(header[:], false)
	id, _ := parseGoroutineID(string(header[:n]))
	return id
}

// parseGoroutineID parses a stack header such as "goroutine 7 [running]: ...".
func parseGoroutineID(header string) (uint64, bool) {
	rest, ok := strings.CutPrefix(header, "goroutine ")
	if !ok {
		return 0, false
	}
	number, _, _ := strings.Cut(rest, " ")
	id, err := strconv.ParseUint(number, 10, 64)
	return id, err == nil
}

// parseParentID returns the ID of the goroutine that created the one in stack.
func parseParentID(stack string) (uint64, bool) {
	_, creator, _ := strings.CutLast(stack, "\ncreated by ")
	line, _, _ := strings.Cut(creator, "\n")
	_, rest, ok := strings.Cut(line, " in ")
	if !ok {
		return 0, false
	}
	return parseGoroutineID(rest)
}

// dumpGoroutines returns the stacks of all goroutines in the process.
func dumpGoroutines() []string {
	for size := 1 << 20; ; size *= 2 {
		buf := make([]byte, size)
		n := runtime.Stack(buf, true)
		if n < size || size >= maxDumpBytes {
			return splitDump(buf[:n])
		}
	}
}

func splitDump(dump []byte) []string {
	var stacks []string
	for part := range bytes.SplitSeq(dump, []byte("\n\n")) {
		stacks = append(stacks, strings.TrimSpace(string(part)))
	}
	return stacks
}

// stacksOf returns the stack of each goroutine in ids, followed by the stacks of its
// descendants.
func stacksOf(dump []string, ids map[uint64]bool) map[uint64][]string {
	stacks := map[uint64]string{}
	parents := map[uint64]uint64{}
	var order []uint64
	for _, s := range dump {
		id, ok := parseGoroutineID(s)
		if !ok {
			continue
		}

		stacks[id] = s
		order = append(order, id)
		if p, ok := parseParentID(s); ok {
			parents[id] = p
		}
	}

	found := map[uint64][]string{}
	for id := range ids {
		if s := stacks[id]; s != "" {
			found[id] = append(found[id], s)
		}
	}

	// Attribute every other goroutine to its nearest ancestor in ids.
	for _, id := range order {
		if ids[id] {
			continue
		}

		ancestor, ok := parents[id]
		for ok && !ids[ancestor] {
			ancestor, ok = parents[ancestor]
		}
		if ok {
			found[ancestor] = append(found[ancestor], stacks[id])
		}
	}

	return found
}
