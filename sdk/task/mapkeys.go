package task

import (
	"fmt"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/internal/warnings"
)

const keyRemedy = "use keys that encoding does not change; for a time, use t.UTC(), Unix seconds or a string"

// add adds an entry whose key was decoded or converted, which can make different keys equal.
func (m *mapping) add(into, k, elem reflect.Value) error {
	before := into.Len()
	into.SetMapIndex(k, elem)
	if into.Len() == before {
		return keyCollision(k.Interface())
	}

	m.warnIfUnstable(k)
	return nil
}

func keyCollision(k any) error {
	return fmt.Errorf("two keys of a map both arrive as the %T %.200s, so an entry would be lost; %s",
		k, fmt.Sprint(k), keyRemedy)
}

// warnIfUnstable warns about the first unstable key of this map type.
func (m *mapping) warnIfUnstable(k reflect.Value) {
	if !m.indirectKeys || m.warned.Load() || !isUnstable(k) {
		return
	}
	if m.warned.CompareAndSwap(false, true) {
		warnings.Print(fmt.Sprintf("gdask: warning: key %v of %s does not stay equal (==) between processes, so "+
			"lookups can miss it and merges can repeat it; %s", k, withArticle(m.typ), keyRemedy))
	}
}

// isUnstable reports whether a received copy of k could differ from the same key made by the receiver.
func isUnstable(k reflect.Value) bool {
	switch {
	case !k.IsValid() || k.Type().PkgPath() == "net/netip": // its pointers are interned
		return false
	case k.Type() == timeType && k.CanInterface():
		t, _ := reflect.TypeAssert[time.Time](k)
		return t != t.Round(0) || !hasUniqueZone(t) // only == detects a monotonic reading
	case hasCustomEncoding(k.Type()):
		return k.CanInterface() && changesWhenDecoded(k)
	case k.Kind() == reflect.Interface:
		return isUnstable(k.Elem())
	case k.Kind() == reflect.Array:
		for i := range k.Len() {
			if isUnstable(k.Index(i)) {
				return true
			}
		}
	case k.Kind() == reflect.Struct:
		for i := range k.NumField() { //nolint:modernize // Fields allocates
			if isUnstable(k.Field(i)) {
				return true
			}
		}
	}
	return false
}

// hasUniqueZone reports whether a process has only one Location for t's zone. Package time caches
// unnamed zones with whole-hour offsets.
func hasUniqueZone(t time.Time) bool {
	if l := t.Location(); l == time.UTC || l == time.Local {
		return true
	}
	return t.Location() == time.FixedZone(t.Zone())
}

// changesWhenDecoded reports whether this process decodes k as a different key. It leaves errors to the
// caller that encodes or decodes the map.
func changesWhenDecoded(k reflect.Value) bool {
	c := codecOf(k.Type())
	e := encoder{notes: true, types: true}
	if err := c.write(&e, k); err != nil {
		return false
	}

	decoded := reflect.New(k.Type()).Elem()
	err := c.read(&decoder{b: e.b}, decoded)
	return err == nil && !k.Equal(decoded)
}

// changedKey describes a map key in v that this process would decode as a different key, or returns "".
// The type of v must have passed roundTripProblem.
func changedKey(v reflect.Value) (reason string) {
	if !v.IsValid() || !customKeyHolders.get(v.Type(), holdsCustomKeys) {
		return ""
	}

	switch v.Kind() {
	case reflect.Pointer:
		return changedKey(v.Elem())
	case reflect.Struct:
		for i := 0; i < v.NumField() && reason == ""; i++ {
			reason = changedKey(v.Field(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next() && reason == ""; {
			if changesWhenDecoded(it.Key()) {
				return fmt.Sprintf("its map key %v would change; %s", it.Key(), keyRemedy)
			}
			reason = changedKey(it.Value())
		}
	default:
		for i := 0; i < v.Len() && reason == ""; i++ {
			reason = changedKey(v.Index(i))
		}
	}
	return reason
}

var customKeyHolders typeCache[bool]

func holdsCustomKeys(t reflect.Type) bool {
	isMatch := func(t reflect.Type) bool { return t.Kind() == reflect.Map && hasPart(t.Key(), hasCustomEncoding) }
	return reaches(t, isMatch, hasCustomEncoding, map[reflect.Type]bool{})
}
