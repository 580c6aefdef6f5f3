package task

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/gdask/gdask/sdk/internal/ownership"
)

// The == operator compares a time's Location pointer. A process therefore uses one Location for each zone: the first that
// it sees. Decoding, Clone and withProcessZones all apply it, so a task's inputs agree wherever they were computed.

// withProcessZones returns the result v, or a copy if a worker is going to store it and some of its times need another Location.
func (f *Function) withProcessZones(ctx context.Context, v any) any {
	if v == nil || !copyPlanOf(reflect.TypeOf(v)).mayHaveTimes() || ctx.Value(ownership.StoresResultKey{}) != true {
		return v
	}

	var zones zoneMatcher
	if f.CheckResult(v) != nil || !zones.differsIn(reflect.ValueOf(v)) { // the check rules out cycles
		return v
	}

	clone, err := Clone(v)
	if err != nil { // a task that needs a copy reports it
		return v
	}
	return clone
}

// zoneMatcher finds the process's Location for times. It keeps the latest, since the next time usually has the same.
type zoneMatcher struct{ latest, canonical *time.Location }

// replacement returns the Location that t should have, or nil if it has it.
func (z *zoneMatcher) replacement(t time.Time) *time.Location {
	l := t.Location()
	if l == time.UTC || l == time.Local {
		return nil
	}

	if l != z.latest {
		z.latest = l
		z.canonical = cacheZone(zoneOf(t), l)
	}
	if z.canonical == l {
		return nil
	}
	return z.canonical
}

// differsIn reports whether a time in v needs another Location.
func (z *zoneMatcher) differsIn(v reflect.Value) bool {
	plan := copyPlanOf(v.Type())
	return plan.mayHaveTimes() && z.differsAt(plan, addressable(v).Addr().UnsafePointer(), 1)
}

func (p *copyPlan) mayHaveTimes() bool {
	if p == nil {
		return false
	}
	p.compile()
	return p.hasTimes
}

// differsAt is like differsIn, for n consecutive values.
func (z *zoneMatcher) differsAt(plan *copyPlan, first unsafe.Pointer, n int) bool {
	if first == nil || !plan.mayHaveTimes() {
		return false
	}

	size := int(plan.typ.Size())
	for i := range n {
		if z.differs(plan, unsafe.Add(first, i*size)) {
			return true
		}
	}
	return false
}

func (z *zoneMatcher) differs(plan *copyPlan, p unsafe.Pointer) bool {
	switch plan.step {
	case copyTime:
		return z.replacement(*(*time.Time)(p)) != nil
	case copySlice:
		return z.differsAt(plan.elem, (*sliceHeader)(p).data, (*sliceHeader)(p).len)
	case copyArray:
		return z.differsAt(plan.elem, p, plan.typ.Len())
	case copyPointer:
		return z.differsAt(plan.elem, *(*unsafe.Pointer)(p), 1)
	case copyInterface:
		v := plan.at(p)
		return !v.IsNil() && z.differsIn(v.Elem())
	case copyMap:
		key := reflect.New(plan.typ.Key())
		elem := reflect.New(plan.typ.Elem())
		for it := plan.at(p).MapRange(); it.Next(); {
			key.Elem().SetIterKey(it)
			elem.Elem().SetIterValue(it)
			if z.differsAt(plan.key, key.UnsafePointer(), 1) || z.differsAt(plan.elem, elem.UnsafePointer(), 1) {
				return true
			}
		}
	default:
		for _, f := range plan.fields {
			if z.differsAt(f.plan, unsafe.Add(p, f.offset), 1) {
				return true
			}
		}
	}
	return false
}

// warnOfZone is called for a zone whose Location in some process comes from decoding, so that the times which the
// program makes there have another. A zone without a name is usually parsed, and gets a new Location each time anyway.
func warnOfZone(warn func(string), text string, l *time.Location) {
	if text == "UTC" || l.String() == "" || strings.HasPrefix(text, localZone) || !hasTimeKeyedMaps() {
		return
	}

	warn(fmt.Sprintf("gdask: warning: a time in zone %s that is sent to another process is not equal (==) to the same time "+
		"made there, so lookups can miss it; compare with Equal, or send t.UTC()", l))
}

// hasTimeKeyedMaps reports whether this executable has a map with times in its keys, without which no lookup can miss.
var hasTimeKeyedMaps = sync.OnceValue(func() bool {
	sections, offsets := typelinks()
	for i, section := range sections {
		for _, offset := range offsets[i] {
			if isTimeKeyedMap(typeAt(unsafe.Add(section, offset))) {
				return true
			}
		}
	}
	return false
})

func isTimeKeyedMap(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer { // that is how named types are listed
		t = t.Elem()
	}
	if t.Kind() != reflect.Map {
		return false
	}

	// The compiler makes a map for the key type of each DefineKey, but one with times is never used.
	isOwn := t.Elem().String() == "gdask.groupNumber" || t.Key().PkgPath() == "github.com/gdask/gdask/sdk/status"
	return !isOwn && hasPart(t.Key(), func(part reflect.Type) bool { return part == timeType })
}
