package layer

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
	"github.com/gdask/gdask/sdk/wire"
)

func withLength(body string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func encode(t testing.TB, m *Message) []byte {
	t.Helper()

	body, err := m.MarshalMsg(nil)
	if err != nil {
		t.Fatal(err)
	}
	return withLength(string(body))
}

var execute = &Message{Op: OpExecute, ID: 7, Task: &Task{Key: wire.StrKey("inc-1"), Prefix: "inc", Runtime: "go"}}

func TestRead_LargeMessageThenSmall(t *testing.T) {
	large := &Message{Op: OpReply, Data: bytes.Repeat([]byte("0123456"), 200_000)}
	r := bufio.NewReader(bytes.NewReader(append(encode(t, large), encode(t, execute)...)))

	for _, want := range []*Message{large, execute} {
		if got, err := read(r); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got another message, or %v", want.Op, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(encode(f, execute))
	f.Add([]byte("\x40\x00\x00\x00\x80"))
	f.Add(withLength("\x81\xa7metrics" + testalloc.HugeArray))
	f.Add(withLength("\x81\xa5value\x81\xa6frames" + testalloc.HugeArray))
	f.Add(withLength("\x81\xa8assigned\xdf\x00\x10\x00\x00"))
	f.Add(withLength("\x81\xa5ready\x81\xa9resources\x81" + string(testalloc.NestedArrays(""))))

	f.Fuzz(func(t *testing.T, data []byte) {
		testalloc.Check(t, len(data), func() { _, _ = read(bufio.NewReader(bytes.NewReader(data))) })
	})
}

func BenchmarkRead(b *testing.B) {
	data := encode(b, execute)
	source := bytes.NewReader(nil)
	r := bufio.NewReader(source)

	for b.Loop() {
		source.Reset(data)
		if _, err := read(r); err != nil {
			b.Fatal(err)
		}
	}
}
