package task

import (
	"reflect"
	"strconv"
	"testing"
	"time"
)

type benchmarkRow struct {
	ID, Customer int64
	Quantity     int
	Price, Tax   float64
	City, Status string
	At           time.Time
}

// BenchmarkCodec measures what a shuffle does with its partitions.
func BenchmarkCodec(b *testing.B) {
	const n = 200_000
	rows := make([]benchmarkRow, n)
	counts := map[string]int{}
	byID := map[int64]benchmarkRow{}
	for i := range rows {
		id := int64(i)
		rows[i] = benchmarkRow{id, id * 7919, i % 9, float64(i) / 3, 0.2, "city" + strconv.Itoa(i%500), "paid", time.Unix(1e9+id, 0)}
		counts["word"+strconv.Itoa(i)] = i
		byID[id] = rows[i]
	}

	b.Run("rows", func(b *testing.B) { benchmarkCodec(b, rows) })
	b.Run("counts", func(b *testing.B) { benchmarkCodec(b, counts) })
	b.Run("rows-by-id", func(b *testing.B) { benchmarkCodec(b, byID) })
}

func benchmarkCodec(b *testing.B, v any) {
	b.Helper()

	encoded, err := EncodeLarge(v)
	if err != nil {
		b.Fatal(err)
	}

	run := func(name string, step func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				step()
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}
	run("encode", func() { _, err = EncodeLarge(v) })
	run("decode", func() { _, err = DecodeValue(encoded, reflect.TypeOf(v)) })
	run("argument", func() { _, err = buildArg(v, reflect.TypeOf(v)) })
	run("references", func() { EachReference(v, func(Reference) {}) })
	run("size", func() { Sizeof(v) })
}
