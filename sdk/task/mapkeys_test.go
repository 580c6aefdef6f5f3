package task

import (
	"math"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/internal/warnings"
)

// foldedKey loses its case when it is encoded.
type foldedKey string

func (k foldedKey) MarshalText() ([]byte, error) { return []byte(strings.ToLower(string(k))), nil }

func (k *foldedKey) UnmarshalText(b []byte) error {
	*k = foldedKey(b)
	return nil
}

// sameDayTwice returns equal times with different Location pointers.
func sameDayTwice(t *testing.T) (days [2]time.Time) {
	for i := range days {
		l, err := time.LoadLocation("America/Lima")
		if err != nil {
			t.Fatal(err)
		}
		days[i] = time.Date(2026, 3, 9, 0, 0, 0, 0, l)
	}
	return days
}

func encodeAndDecode(v any, as reflect.Type) (any, error) {
	o, err := EncodeLarge(v)
	if err != nil {
		return nil, err
	}
	return DecodeValue(o, as)
}

func TestMapKeys_CollisionIsError(t *testing.T) {
	check := func(v any, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "an entry would be lost; "+keyRemedy) {
			t.Errorf("got %v, %v", v, err)
		}
	}

	days := sameDayTwice(t)
	now := time.Now()
	for _, v := range []any{
		map[time.Time]int{days[0]: 1, days[1]: 2}, []map[any]int{{now: 1, now.Round(0): 2}},
		map[omitted]int{{1}: 1, {2}: 2}, map[foldedKey]int{"a": 1, "A": 2},
	} {
		check(encodeAndDecode(v, reflect.TypeOf(v)))
	}

	type name string
	for _, v := range []map[any]int{{1: 1, int8(1): 2}, {"a": 1, name("a"): 2}} {
		withoutTypes, _ := EncodeValue(v)
		check(DecodeValue(withoutTypes, nil))
	}

	converted := &Nest{Kind: NestMap, Items: []Arg{{Value: 1}, {}, {Value: 1.0}, {}}}
	check(bindMap(converted, reflect.TypeFor[map[int]int](), source{}))
}

func TestMapKeys_NaNsStayDistinct(t *testing.T) {
	got, err := encodeAndDecode(map[float64]int{math.NaN(): 1, math.NaN(): 2}, nil)
	if err != nil || reflect.ValueOf(got).Len() != 2 {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestMapKeys_WarnsOnce(t *testing.T) {
	var lines []string
	t.Cleanup(warnings.Forward(func(line string) error {
		lines = append(lines, line)
		return nil
	}))

	day := sameDayTwice(t)[0]
	for key, want := range map[any]int{
		day: 1, time.Now(): 1, day.In(time.FixedZone("X", 3600)): 1, day.In(time.FixedZone("", 1800)): 1,
		[1]time.Time{day}: 1, benchmarkRow{At: day}: 1, url.URL{Host: "h", User: url.User("u")}: 1,
		time.Now().UTC(): 0, day.Local(): 0, day.In(time.FixedZone("", 3600)): 0, benchmarkRow{}: 0,
		netip.MustParseAddr("fe80::1%eth0"): 0, url.URL{Host: "h"}: 0,
	} {
		for _, keyType := range []reflect.Type{reflect.TypeOf(key), anyType} {
			m := reflect.MakeMap(reflect.MapOf(keyType, anyType))
			m.SetMapIndex(reflect.ValueOf(key), reflect.ValueOf(1))
			mappings.get(m.Type(), newMapping).warned.Store(false)

			lines = nil
			if _, err := encodeAndDecode(m.Interface(), m.Type()); err != nil || len(lines) != want {
				t.Errorf("%s %v: got %q, %v, want %d warnings", m.Type(), m, lines, err, want)
			}
		}
	}
}

func TestCheckRoundTrip_MapKeys(t *testing.T) {
	days := sameDayTwice(t)
	for _, v := range []any{
		map[time.Time]int{days[0]: 1, days[1]: 2}, []map[time.Time]int{nil, {time.Now(): 1}},
		&struct{ M map[int]map[foldedKey]int }{map[int]map[foldedKey]int{1: {"A": 1}}},
	} {
		if err := CheckRoundTrip(v); err == nil || !strings.HasSuffix(err.Error(), keyRemedy) {
			t.Errorf("%v: %v", v, err)
		}
	}

	if err := CheckRoundTrip(map[time.Time]int{days[0].UTC(): 1, days[0].Local(): 2}); err != nil {
		t.Error(err)
	}
}
