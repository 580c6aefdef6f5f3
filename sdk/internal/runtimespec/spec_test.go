package runtimespec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

type filter struct {
	Column string `json:"column" required:"true"`
	Limit  int8   `json:"max-rows" default:"10"`
}

type sample struct {
	Text    string         `json:"text" default:"none"`
	Count   int64          `json:"count"`
	Ratio   float64        `json:"ratio"`
	Data    []byte         `json:"data"`
	At      time.Time      `json:"at"`
	Wait    time.Duration  `json:"wait"`
	Size    units.Bytes    `json:"size"`
	Host    netip.Addr     `json:"host"`
	Filters []filter       `json:"filters"`
	Names   map[int]string `json:"names"`
	Next    *sample        `json:"next"`
	Any     any            `json:"any"`
}

type object = map[string]any

type future string

func (f future) TaskKey() wire.Key    { return wire.StrKey(string(f)) }
func (future) TaskType() reflect.Type { return nil }

// send returns the error from the client's check, and the outcome on the worker.
func send(t *testing.T, value any, results object) (checked error, got sample, err error) {
	t.Helper()

	text, err := SchemaOf(reflect.TypeFor[sample]())
	var schema Schema
	if err := errors.Join(err, json.Unmarshal(text, &schema)); err != nil {
		t.Fatal(err)
	}

	spec, err := New(value, nil)
	if err != nil {
		return err, got, err
	}

	err = Decode(spec.Encoded, reflect.ValueOf(&got).Elem(), func(k wire.Key) (any, error) { return results[k.String()], nil })
	return spec.Check(schema), got, err
}

func TestSpec_RoundTrip(t *testing.T) {
	want := sample{
		Count:   math.MaxInt64,
		Ratio:   math.Inf(-1),
		Data:    []byte{0xff},
		At:      time.Unix(1, 1).UTC(),
		Wait:    -time.Nanosecond,
		Size:    1<<30 + 1,
		Host:    netip.MustParseAddr("::1"),
		Filters: []filter{{"a", 0}},
		Names:   map[int]string{1: "one"},
		Any:     []any{uint64(math.MaxUint64), 1.0, nil, []byte{}, time.Unix(2, 0).UTC()},
	}

	for _, value := range []any{want, &want, future("whole")} {
		if checked, got, err := send(t, value, object{"whole": want}); checked != nil || err != nil ||
			!reflect.DeepEqual(got, want) {
			t.Errorf("%T: got %+v, %v, %v; want %+v", value, got, checked, err, want)
		}
	}

	encoded, err := EncodeResult(want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeResult[sample](encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("result: got %+v, %v; want %+v", got, err, want)
	}
}

func TestSpec_FuturesAndDefaults(t *testing.T) {
	lookalike := object{"Column": "b", "Limit": 3} // a struct that a Go function returned
	spec := object{
		"filters": []any{object{"column": future("a")}, future("b")},
		"next":    object{"ratio": future("nan")},
		"any":     future("floats"),
	}

	checked, got, err := send(t, spec, object{"a": "a", "b": lookalike, "nan": math.NaN(), "floats": []float32{0.5}})
	if checked != nil || err != nil {
		t.Fatal(checked, err)
	}

	text := fmt.Sprintf("%s %v %s %v %#v", got.Text, got.Filters, got.Next.Text, got.Next.Ratio, got.Any)
	if text != "none [{a 10} {b 3}] none NaN []interface {}{0.5}" {
		t.Errorf("got %s", text)
	}
}

func TestSpec_Invalid(t *testing.T) {
	cycle := object{}
	cycle["any"] = cycle

	for _, c := range []struct {
		spec       any
		want       string
		onlyWorker bool
	}{
		{spec: object{"txt": ""}, want: `spec has an unknown field "txt"; did you mean "text"?`},
		{spec: "text", want: "spec is a string, expected a mapping"},
		{spec: object{"filters": []any{object{}}}, want: `spec field "filters[0]" is missing the required field "column"`},
		{spec: object{"text": nil}, want: `"text" is null, expected a string`},
		{spec: object{"text": []byte("a")}, want: "is bytes, expected a string"},
		{spec: object{"data": "abcd"}, want: "is a string, expected bytes"},
		{spec: object{"count": 1.5}, want: "is a number, expected an integer"},
		{spec: object{"count": float64(1 << 60)}, want: "is a number, expected an integer"},
		{spec: object{"count": math.NaN()}, want: "is a number, expected an integer"},
		{spec: object{"count": true}, want: "is a boolean, expected an integer"},
		{spec: object{"wait": 5}, want: "is an integer, expected a duration"},
		{spec: object{"at": 5}, want: "is an integer, expected a time"},
		{spec: object{"text": "\xff"}, want: "not valid UTF-8"},
		{spec: object{"any": errors.New("x")}, want: "unexported field s would be lost"},
		{spec: object{"any": new(big.Int).Lsh(big.NewInt(1), 70)}, want: "not a 64-bit integer"},
		{spec: object{"any": object{futureMark: "key"}}, want: "reserved"},
		{spec: cycle, want: "cyclic"},
		{spec: object{"ratio": 1<<53 + 1}, want: "float64 cannot represent", onlyWorker: true},
		{spec: object{"count": uint64(1 << 63)}, want: "does not fit in int64", onlyWorker: true},
		{spec: object{"at": "noon"}, want: "not a valid time", onlyWorker: true},
		{spec: object{"count": future("nothing")}, want: `"count" is null, expected an integer`, onlyWorker: true},
	} {
		checked, _, err := send(t, c.spec, nil)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("worker: got %v, want %s", err, c.want)
		}
		if !c.onlyWorker && (checked == nil || !strings.Contains(checked.Error(), c.want)) {
			t.Errorf("client: got %v, want %s", checked, c.want)
		}
	}
}

func TestResults_TypeMismatch(t *testing.T) {
	for want, value := range map[string]object{
		"":                          {"column": "a", "max-rows": 1, "added": 1},
		`has no "max-rows"`:         {"column": "a", "rows": 1},
		"does not fit in int8":      {"max-rows": 128},
		"null, expected an integer": {"max-rows": nil},
	} {
		encoded, err := EncodeResult(value)
		if err == nil {
			_, err = DecodeResult[filter](encoded)
		}
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%v: got %v, want %q", value, err, want)
		}
	}
}

// Go functions decode their arguments with package task.
func TestResults_ReadableByFunctions(t *testing.T) {
	want := []filter{{"a", 3}}
	encoded, err := EncodeResult(want)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := task.DecodeValue(encoded, reflect.TypeOf(want)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestArrays_ZeroCopy(t *testing.T) {
	numbers := make([]float64, task.FrameSize)
	encoded, err := EncodeResult(numbers)
	if err != nil || len(encoded.Frames) == 0 {
		t.Fatalf("got %d frames, %v", len(encoded.Frames), err)
	}
	if got, err := DecodeResult[[]float64](encoded); err != nil || !reflect.DeepEqual(got, numbers) {
		t.Errorf("got %d numbers, %v", len(got), err)
	}
}
