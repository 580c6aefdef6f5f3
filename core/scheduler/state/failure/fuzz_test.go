package failure

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func FuzzFromRecord(f *testing.F) {
	f.Add([]byte("\x81\xa8last_log\x91\xa4line"))
	f.Add([]byte("\x81\xa8last_log" + testalloc.HugeArray))
	f.Add(append([]byte("\x81\xa8last_log"), testalloc.NestedArrays("")...))

	f.Fuzz(func(t *testing.T, death []byte) {
		testalloc.Check(t, len(death), func() { FromRecord(&record.Failure{Deaths: [][]byte{death}}) })
	})
}
