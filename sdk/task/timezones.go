package task

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/internal/warnings"
	_ "time/tzdata" // for hosts without zone data, such as most containers
)

// A time's zone is encoded as a string, from which the receiver builds a time.Location
// with the same rules:
//
//	UTC
//	-18000 EST                      an offset in seconds and a name, for time.FixedZone
//	America/New_York 5d1fa0c3       an IANA zone name and a hash of its rules
//	=Mars/Base 3a1b77f0 TZif...     custom rules, for LoadLocationFromTZData
//
// The process's local zone uses the same format with the prefix "local ". It is decoded
// as time.Local in any process with the same local zone, and otherwise as a location with
// the same rules.

const (
	localZone = "local "
	ownRules  = "="
)

// zones maps between locations and their descriptions. A time that returns to this
// process gets its original location, so that it also compares equal with ==.
var zones struct {
	byText sync.Map     // map[string]*time.Location
	texts  sync.Map     // map[*time.Location]string
	count  atomic.Int64 // of byText

	described atomic.Int64 // number of locations that zoneOf has described
}

// maxZones limits the cache for programs that keep creating new locations.
const maxZones = 10_000

// cacheZone caches l and returns the canonical location for the description.
func cacheZone(text string, l *time.Location) *time.Location {
	canonical, known := zones.byText.LoadOrStore(text, l)
	if !known && zones.count.Add(1) > maxZones {
		zones.byText.Clear()
		zones.texts.Clear()
		zones.count.Store(0)
	}
	return canonical.(*time.Location)
}

// zoneOf returns the description of t's zone.
func zoneOf(t time.Time) string {
	l := t.Location()
	if l == time.UTC && (time.Local != time.UTC || t == t.UTC()) { //nolint:staticcheck // only == detects a time.Local that was set to UTC
		return "UTC"
	}
	if text, ok := zones.texts.Load(l); ok {
		return text.(string)
	}

	name, offset := t.Zone()
	if l != time.Local && name == l.String() && !changes(t) {
		text := strconv.Itoa(offset) + " " + name
		cacheZone(text, l)
		return text
	}

	text := describeLocation(l)
	cacheZone(text, l)
	if zones.described.Add(1)%maxZones == 0 { // a program may load the same zone again for each task
		zones.texts.Clear()
	}
	zones.texts.Store(l, text)
	return text
}

// changes reports whether the offset of t's zone varies over time.
func changes(t time.Time) bool {
	start, end := t.ZoneBounds()
	return !start.IsZero() || !end.IsZero()
}

func describeLocation(l *time.Location) string {
	name := l.String()
	prefix := ""
	if l == time.Local {
		name = localName()
		prefix = localZone
	}

	hash := hashRules(l)
	known, err := time.LoadLocation(name)
	if err == nil && name != "" && name != "Local" && hashRules(known) == hash {
		return fmt.Sprintf("%s%s %08x", prefix, name, hash)
	}
	return fmt.Sprintf("%s%s%s %08x %s", prefix, ownRules, url.PathEscape(l.String()), hash, zoneData(l))
}

// localName returns the IANA name of the local zone, or "" if it cannot be determined.
func localName() string {
	if name := time.Local.String(); name != "Local" && !filepath.IsAbs(name) {
		return name // from the TZ environment variable
	}

	path := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if path == "" {
		path = "/etc/localtime"
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}

	if _, name, ok := strings.Cut(path, "/zoneinfo/"); ok {
		return name
	}

	name, _ := os.ReadFile("/etc/timezone") // Debian, where /etc/localtime may be a copy
	return strings.TrimSpace(string(name))
}

// Zone rules are compared from 1970, since systems disagree about earlier dates, up to
// the point where they repeat.
var (
	rulesBegin = time.Unix(0, 0)
	rulesEnd   = time.Date(2050, 1, 1, 0, 0, 0, 0, time.UTC)
)

// hashRules returns a hash of a location's rules.
func hashRules(l *time.Location) uint32 {
	h := fnv.New32a()
	for t := rulesBegin.In(l); !t.IsZero(); t = nextChange(t, rulesEnd) {
		name, offset := t.Zone()
		_, _ = fmt.Fprintln(h, t.Unix(), offset, name)
	}
	return h.Sum32()
}

// nextChange returns the next time that the name or offset of t's zone changes, or the
// zero time if that is after end.
func nextChange(t, end time.Time) time.Time {
	name, offset := t.Zone()
	for t.Before(end) {
		_, next := t.ZoneBounds()
		if next.IsZero() {
			return next
		}
		if !next.After(t) { // in a leap year, the last zone's bounds are a day early
			next = t.AddDate(0, 0, 1)
		}

		t = next
		if nextName, nextOffset := t.Zone(); nextName != name || nextOffset != offset {
			return t
		}
	}

	return time.Time{}
}

// inZone converts a local time to the zone with the given description.
func inZone(t time.Time, text string) (time.Time, error) {
	if text == "UTC" {
		return t.UTC(), nil
	}

	known, ok := zones.byText.Load(text)
	l, _ := known.(*time.Location)
	if !ok {
		created, err := makeLocation(text)
		if err != nil {
			return t, err
		}

		l = cacheZone(text, created)
		if l == created {
			warnOfZone(warnings.Print, text, l)
		}
		if changes(t.In(l)) || strings.HasPrefix(text, localZone) {
			zones.texts.Store(l, text)
		}
	}

	if l == time.Local {
		return t, nil
	}
	return t.In(l), nil
}

func makeLocation(text string) (*time.Location, error) {
	if other, ok := strings.CutPrefix(text, localZone); ok {
		if describeLocation(time.Local) == text {
			return time.Local, nil
		}
		text = other
	}

	first, rest, _ := strings.Cut(text, " ")
	if name, ok := strings.CutPrefix(first, ownRules); ok {
		_, data, _ := strings.Cut(rest, " ")
		if name, err := url.PathUnescape(name); err == nil {
			return time.LoadLocationFromTZData(name, []byte(data))
		}
	}

	if offset, err := strconv.Atoi(first); err == nil {
		return time.FixedZone(rest, offset), nil
	}

	l, err := time.LoadLocation(first)
	if err != nil {
		return nil, fmt.Errorf("unknown time zone: %w; install the system's zone data (tzdata)", err)
	}
	if rest != "" && rest != fmt.Sprintf("%08x", hashRules(l)) { // Python programs do not send a hash
		return nil, fmt.Errorf("time zone %s has different rules on this host than on the sender; "+
			"install the same version of the zone data (tzdata) on both, or send the time in UTC", first)
	}
	if l == time.UTC { // the local zone of a process without zone data
		return time.FixedZone(first, 0), nil
	}
	return l, nil
}

// zoneData returns a location's rules in TZif version 2 format.
func zoneData(l *time.Location) []byte {
	var times, indexes, types, names []byte
	known := map[string]byte{}
	count := uint32(0)

	// Location has no accessor for its rule for future times.
	futureRule := reflect.ValueOf(l).Elem().FieldByName("extend")
	end := rulesEnd
	if futureRule.Kind() != reflect.String || futureRule.Len() == 0 {
		end = end.AddDate(100, 0, 0)
	}

	first := true
	for t := time.Unix(-1<<40, 0).In(l); !t.IsZero(); t = nextChange(t, end) {
		name, offset := t.Zone()
		zoneType := fmt.Sprintln(name, offset, t.IsDST(), first) // the first type applies to all earlier times
		index, ok := known[zoneType]
		if !ok {
			index = byte(len(known))
			known[zoneType] = index

			var isDST byte
			if t.IsDST() {
				isDST = 1
			}
			types = binary.BigEndian.AppendUint32(types, uint32(int32(offset)))
			types = append(types, isDST, byte(len(names)))

			names = append(names, name...)
			names = append(names, 0)
		}

		if !first {
			times = binary.BigEndian.AppendUint64(times, uint64(t.Unix()))
			indexes = append(indexes, index)
			count++
		}
		first = false
	}

	header := func(n, types, names uint32) []byte {
		b := append([]byte("TZif2"), make([]byte, 15+3*4)...)
		b = binary.BigEndian.AppendUint32(b, n)
		b = binary.BigEndian.AppendUint32(b, types)
		return binary.BigEndian.AppendUint32(b, names)
	}

	// An empty version 1 block precedes the version 2 block.
	data := header(0, 0, 0)
	data = append(data, header(count, uint32(len(known)), uint32(len(names)))...)
	for _, part := range [][]byte{times, indexes, types, names} {
		data = append(data, part...)
	}

	if futureRule.Kind() == reflect.String {
		data = append(data, "\n"+futureRule.String()+"\n"...)
	}

	return data
}
