package statefile

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var write = flag.Bool("write", false, "regenerate testdata for a new format version")

// fill sets every field to a nonzero value, as in a large state.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if at, ok := reflect.TypeAssert[*time.Time](v.Addr()); ok {
			*at = time.Unix(1e9, 0).UTC()
			return
		}
		for i := range v.NumField() {
			if f := v.Field(i); v.Type().Field(i).IsExported() {
				fill(f)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i))
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(1.5)
	case reflect.Interface:
	default:
		if v.CanInt() {
			v.SetInt(1)
		} else if v.CanUint() {
			v.SetUint(1)
		}
	}
}

// Every release must read the files written by earlier releases. Fields may be added, but
// not removed or given a new meaning.
func TestStatesOfEarlierReleasesAreRead(t *testing.T) {
	if *write {
		writeVersion(t)
	}
	files, err := filepath.Glob("testdata/version*.state")
	if err != nil || len(files) != Version {
		t.Fatalf("there are %d files for %d versions, %v", len(files), Version, err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s, err := decode(bytes.NewReader(b), int64(len(b)))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		wanted, err := os.ReadFile(strings.TrimSuffix(file, ".state") + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		got := fields(nil, "", reflect.ValueOf(s).Elem())
		for field := range strings.Lines(string(wanted)) {
			if field = strings.TrimSpace(field); !slices.Contains(got, field) {
				t.Errorf("%s has %s, which is lost", file, field)
			}
		}
	}
}

// fields appends a line with the path and value of everything in v.
func fields(to []string, at string, v reflect.Value) []string {
	switch v.Kind() {
	case reflect.Struct:
		if moment, ok := reflect.TypeAssert[time.Time](v); ok {
			return append(to, fmt.Sprintf("%s: %d", at, moment.Unix()))
		}
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				to = fields(to, at+"."+f.Name, v.Field(i))
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return fields(to, at, v.Elem())
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			to = fields(to, fmt.Sprintf("%s[%d]", at, i), v.Index(i))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			to = fields(to, fmt.Sprintf("%s[%+v]", at, key), value)
		}
	default:
		to = append(to, fmt.Sprintf("%s: %v", at, v))
	}
	return to
}

func writeVersion(t *testing.T) {
	t.Helper()
	var s State
	fill(reflect.ValueOf(&s).Elem())
	var file bytes.Buffer
	if err := encode(&file, &s); err != nil {
		t.Fatal(err)
	}
	read, err := decode(bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(fields(nil, "", reflect.ValueOf(read).Elem()), "\n")
	name := fmt.Sprintf("testdata/version%d", Version)
	if err := os.MkdirAll("testdata", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name+".state", file.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name+".txt", []byte(text+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}
