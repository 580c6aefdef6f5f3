package journal

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

var writeSample = flag.Bool("write-sample", false,
	"write the current version to testdata; never replace the sample of a released format")

// fill sets everything in v, and checks that the stored names of fields do not depend on their names in Go.
func fill(t *testing.T, v reflect.Value, depth int) {
	t.Helper()

	switch kind := v.Kind(); {
	case depth > 8: // a recursive type
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1e9, 5)))
	case v.CanInt():
		v.SetInt(-7)
	case v.CanUint():
		v.SetUint(7)
	case v.CanFloat():
		v.SetFloat(1.5)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString("\xff\x00text")
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), depth+1)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), depth+1)
	case kind == reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(t, key, depth+1)
		fill(t, value, depth+1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() || (field.Tag.Get("msgpack") == "" && !field.Anonymous) {
				t.Fatalf("%s.%s must be exported and have a msgpack tag", v.Type(), field.Name)
			}
			fill(t, value, depth+1)
		}
	default:
		t.Fatalf("a table must not hold a %s", v.Type())
	}
}

// copies is a table that no release knows, so its values are read as they were written.
const copies = "copies"

// tableSamples returns a full entry for each table, and a copy of it.
func tableSamples(t *testing.T) (records []record.Record) {
	t.Helper()

	for _, name := range record.TableNames() {
		v := record.NewValue(name)
		fill(t, reflect.ValueOf(v).Elem(), 0)
		raw, err := msgpack.Marshal(v)
		must(t, err)
		records = append(records, &record.Put{Table: name, Key: copies, Value: v},
			&record.Put{Table: copies, Key: name, Value: unknownValue(raw)})
	}
	return records
}

func TestCompaction_KeepsAllRecords(t *testing.T) {
	records := slices.Concat(tableSamples(t), sample(), sharingGraph(3, []byte("part")))
	files := stored(t, records...)
	wantState(t, recovered(t, files).State, records...)

	if *writeSample {
		directory := fmt.Sprintf("testdata/v%d", formatVersion)
		must(t, os.Mkdir(directory, 0o755))
		for name, data := range files {
			must(t, os.WriteFile(filepath.Join(directory, name), data, 0o644))
		}
	}
}

func TestFormat_ReadsVersion1(t *testing.T) { wantSample(t, sampleFiles(t, "v1"), sample()) }

func TestFormat_ContinuesVersion1(t *testing.T) {
	files := sampleFiles(t, "v1")
	added := sharingGraph(3, []byte("part"))
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(files)
		j := start(t, m)
		save(j, added...)
		must(t, j.Close(t.Context()))
		files = m.After(memoryfs.Killed)
	})
	wantSample(t, files, append(sample(), added...))
}

func TestFormat_ReadsVersion2(t *testing.T) {
	wantSample(t, sampleFiles(t, "v2"), append(sample(), sharingGraph(3, []byte("part"))...))
}

// extendedSample returns records with the fields that version 2 gained after its first sample.
// testdata/v2-extended holds them and the newer tables, so they must not change.
func extendedSample() []record.Record {
	records := sharingGraph(3, []byte("part"))
	graph := records[0].(*record.Graph)
	graph.Python = "python:3.13:1f9"

	failure := &record.Failure{Origin: graph.Tasks[1].Key, ExceptionText: "killed", MemoryNote: "it needs 2 GiB"}
	return append(records,
		&record.Amend{Key: graph.Tasks[0].Key, Amendment: record.Amendment{Retries: 1, Attempts: 2}},
		&record.Amend{Key: graph.Tasks[1].Key, Amendment: record.Amendment{Deaths: 4, Attempts: 3, Failure: failure}})
}

func TestFormat_ReadsExtendedVersion2(t *testing.T) {
	wantSample(t, sampleFiles(t, "v2-extended"), extendedSample())
}

func sampleFiles(t *testing.T, name string) map[string][]byte {
	t.Helper()

	directory := filepath.Join("testdata", name)
	entries, err := os.ReadDir(directory)
	must(t, err)

	files := map[string][]byte{}
	for _, e := range entries {
		files[e.Name()], err = os.ReadFile(filepath.Join(directory, e.Name()))
		must(t, err)
	}
	return files
}

// wantSample checks that files hold records and the tables. The expected entries are
// decoded from their copies, so that tables may gain fields but not lose any.
func wantSample(t *testing.T, files map[string][]byte, records []record.Record) {
	t.Helper()

	state := recovered(t, files).State
	var want []record.Record
	for _, r := range state.Records() {
		if p, ok := r.(*record.Put); ok && p.Table == copies {
			v := record.NewValue(p.Key)
			d := msgpack.NewDecoder(bytes.NewReader(p.Value.(unknownValue)))
			d.DisallowUnknownFields(true)
			if err := d.Decode(v); err != nil {
				t.Fatalf("table %s is gone or has changed: %v", p.Key, err)
			}
			want = append(want, &record.Put{Table: p.Key, Key: copies, Value: v}, p)
		}
	}

	if len(want) == 0 {
		t.Fatal("the sample has no tables")
	}
	wantState(t, state, slices.Concat(want, records)...)
}
