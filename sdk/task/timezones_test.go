package task

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// afterRoundTrip encodes and decodes a time with the zone cache cleared, simulating another process.
func afterRoundTrip(t *testing.T, at time.Time) (time.Time, error) {
	t.Helper()

	o, err := EncodeValue(at)
	if err != nil {
		t.Fatal(err)
	}

	zones.byText.Clear()
	zones.texts.Clear()
	v, err := DecodeValue(o, timeType)
	got, _ := v.(time.Time)
	return got, err
}

func TestTimeZone_RoundTrip(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}

	own, err := time.LoadLocationFromTZData("Own Zone", zoneData(berlin))
	if err != nil {
		t.Fatal(err)
	}

	for _, l := range []*time.Location{own, berlin, time.UTC, time.Local, time.FixedZone("", 17), time.FixedZone("two words", -3600)} {
		for _, year := range []int{1, 1900, 1945, 1980, 2026, 2040, 2300} {
			at := time.Date(year, 3, 1, 12, 0, 0, 1, l)
			got, err := afterRoundTrip(t, at)
			if err != nil || !got.Equal(at) || got.Location().String() != l.String() {
				t.Errorf("%v in %v came back as %v in %v, %v", at, l, got, got.Location(), err)
				continue
			}

			for _, months := range []int{0, 1, 6} {
				if want, got := at.AddDate(0, months, 0).String(), got.AddDate(0, months, 0).String(); got != want {
					t.Errorf("%d months after %v in %v: got %s, want %s", months, at, l, got, want)
				}
			}
		}
	}
}

func TestTimeZone_RejectsMismatch(t *testing.T) {
	type order struct{ At time.Time }
	for zone, want := range map[string]string{
		"Europe/Berlin 00000000": "Europe/Berlin has different rules",
		"Mars/Base 00000000":     "unknown time zone: ",
		"=x 0 no data":           "malformed time zone",
	} {
		b := wire.AppendNote([]byte("\x81\xa2At"), timeNote+zone)
		_, err := DecodeValue(wire.Opaque{Raw: append(b, "\xd6\xff\x00\x00\x00\x05"...)}, reflect.TypeFor[order]())
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "field At of task.order") {
			t.Errorf("%s: got %v, want %s", zone, err, want)
		}
	}
}

// Older releases and Python programs do not send a zone.
func TestTimeZone_DefaultsToLocal(t *testing.T) {
	for _, raw := range []string{
		"\xd6\xff\x00\x00\x00\x05", "\xd7\xff\x00\x00\x00\x00\x00\x00\x00\x05",
		"\xc7\x0c\xff\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x05",
	} {
		for _, typ := range []reflect.Type{timeType, anyType} {
			if got, err := DecodeValue(wire.Opaque{Raw: []byte(raw)}, typ); err != nil || got != time.Unix(5, 0) {
				t.Errorf("%q: got %v, %v", raw, got, err)
			}
		}
	}
}

// TestTimeZone_DetectsLocal covers each form of the TZ environment variable,
// and the system's zone file.
func TestTimeZone_DetectsLocal(t *testing.T) {
	const marker = "TASK_PRINT_ZONE"
	if os.Getenv(marker) != "" {
		_, _ = os.Stdout.WriteString(zoneOf(time.Now()) + "\n")
		return
	}

	tokyo, err := time.LoadLocation("Asia/Tokyo")
	if err != nil {
		t.Fatal(err)
	}

	copied := filepath.Join(t.TempDir(), "localtime")
	named := filepath.Join(t.TempDir(), "zoneinfo", "Asia", "Tokyo")
	err = os.MkdirAll(filepath.Dir(named), 0o700)

	for _, path := range []string{copied, named} {
		err = errors.Join(err, os.WriteFile(path, zoneData(tokyo), 0o600))
	}

	if err != nil {
		t.Fatal(err)
	}

	for tz, want := range map[string]string{
		"Asia/Tokyo": "local Asia/Tokyo ",
		":" + named:  "local Asia/Tokyo ",
		copied:       "local =",
		"":           "local UTC ",
		"UTC":        "local UTC ",
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "TZ="+tz, marker+"=1")
		if out, err := child.Output(); err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("with TZ=%s: got %.100q, %v, want %s", tz, out, err, want)
		}
	}
}

func TestHash_TimeZonesAndEmptyLists(t *testing.T) {
	f := mustAdd(t, "f", func(any) {})
	at := time.Unix(1785000000, 0)
	newYork, err := time.LoadLocation("America/New_York")
	if err != nil {
		t.Fatal(err)
	}

	seen := map[string]any{}
	for _, v := range []any{
		at.UTC(), at.In(newYork), at.In(time.FixedZone("EDT", -4*3600)), at.In(time.FixedZone("", -4*3600)),
		[]int(nil), []int{}, []byte(nil), []byte{}, map[string]int(nil), map[string]int{},
	} {
		h := hashOf(t, f, v)
		if other, ok := seen[h]; ok {
			t.Errorf("%#v and %#v have one hash", v, other)
		}
		seen[h] = v
	}
}
