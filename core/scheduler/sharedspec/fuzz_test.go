package sharedspec

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/wire"
)

func FuzzLink(f *testing.F) {
	f.Add(header(0, 0, 0, "b"))
	f.Add(repeating(0x93, 2, 0, 1))
	f.Add("\x83" + field + "\x01\x03\x00\xc4\x01b" + repeatedField + testalloc.HugeArray)
	f.Add("\x82" + field + "\x01\xce\x10\x00\x00\x00\x00\xc6\x10\x00\x00\x00")

	f.Fuzz(func(t *testing.T, second string) {
		tasks := []wire.TaskDef{task(header(0, 2, 0, "a"), "P", "array"), task(second, "Q", "model", "")}
		testalloc.Check(t, len(second), func() {
			if Link(tasks) == nil {
				Expand(tasks[1].RunSpec)
				Pieces(tasks[1].RunSpec).Join()
			}
		})
	})
}
