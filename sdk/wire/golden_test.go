package wire

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// memConn is a connection that reads from in and records writes in out.
type memConn struct {
	in  *bytes.Reader
	out bytes.Buffer
}

type memAddr struct{}

func (memAddr) Network() string { return "mem" }
func (memAddr) String() string  { return "mem" }

func (c *memConn) Read(p []byte) (int, error)       { return c.in.Read(p) }
func (c *memConn) Write(p []byte) (int, error)      { return c.out.Write(p) }
func (c *memConn) Close() error                     { return nil }
func (c *memConn) LocalAddr() net.Addr              { return memAddr{} }
func (c *memConn) RemoteAddr() net.Addr             { return memAddr{} }
func (c *memConn) SetDeadline(time.Time) error      { return nil }
func (c *memConn) SetReadDeadline(time.Time) error  { return nil }
func (c *memConn) SetWriteDeadline(time.Time) error { return nil }

// newMemoryConn returns an established connection whose peer has sent data.
func newMemoryConn(data []byte) (*Conn, *memConn) {
	m := &memConn{in: bytes.NewReader(data)}
	return NewPlainConn(m, Settings{}), m
}

func golden(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "golden", name+".bin"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// goldenNames returns all golden vectors except the handshake, which is not a message.
func goldenNames(t testing.TB) []string {
	t.Helper()

	files, err := filepath.Glob(filepath.Join("testdata", "golden", "*.bin"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden vectors (%v); run make golden", err)
	}

	var names []string
	for _, f := range files {
		if n := strings.TrimSuffix(filepath.Base(f), ".bin"); n != "handshake" {
			names = append(names, n)
		}
	}
	return names
}

func goldenIncoming(t testing.TB, name string) Incoming {
	t.Helper()

	c, _ := newMemoryConn(golden(t, name))
	in, err := c.Recv()
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return in
}

// resend writes a received message in its original form.
func resend(c *Conn, in Incoming) error {
	switch {
	case in.Batch:
		return c.SendBatch(in.Msgs)
	case len(in.Msgs) == 1:
		return c.Send(in.Msgs[0])
	default:
		return c.SendValue(in.Raw)
	}
}

// TestGolden_RoundTrip checks that each vector survives a decode,
// encode and decode. If GDASK_GOLDEN_OUT is set, the bytes are saved so that
// make_golden.py --check can verify them in Python.
func TestGolden_RoundTrip(t *testing.T) {
	keep := os.Getenv("GDASK_GOLDEN_OUT")
	for _, name := range goldenNames(t) {
		t.Run(name, func(t *testing.T) {
			first := goldenIncoming(t, name)
			c, m := newMemoryConn(nil)
			if err := resend(c, first); err != nil {
				t.Fatal(err)
			}

			again, _ := newMemoryConn(m.out.Bytes())
			second, err := again.Recv()
			if err != nil {
				t.Fatal(err)
			}

			want := goldenIncoming(t, name)
			got := second
			if len(want.Msgs) == 1 && !want.Batch {
				// Chosen by the sender of a request.
				got.Reply = want.Reply
				got.Close = want.Close
			}

			clearBases(&want)
			clearBases(&got)
			if !reflect.DeepEqual(want, got) {
				t.Errorf("came back changed:\nwant %+v\ngot  %+v", want, got)
			}

			if keep != "" {
				saveGolden(t, keep, name, m.out.Bytes())
			}
		})
	}
}

func clearBases(in *Incoming) {
	for _, m := range in.Msgs {
		if c, ok := m.(Carrier); ok {
			c.EachOpaque(func(o *Opaque) { o.base = 0 })
		}
	}
}

func saveGolden(t *testing.T, dir, name string, b []byte) {
	t.Helper()

	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".bin"), b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestGolden_Handshake(t *testing.T) {
	raw := golden(t, "handshake")
	c, _ := newMemoryConn(raw)
	if err := c.readHandshake(); err != nil {
		t.Fatal(err)
	}
	if c.peer.GDask {
		t.Errorf("a Dask peer is taken for one of gdask: %+v", c.peer)
	}
	if dir := os.Getenv("GDASK_GOLDEN_OUT"); dir != "" {
		saveGolden(t, dir, "handshake", raw)
	}
}

func TestGolden_CanonicalKeys(t *testing.T) {
	keys := goldenIncoming(t, "keys").Msgs[0].(*ClientDesiresKeys).Keys
	want := []Key{
		StrKey("x"), StrKey(strings.Repeat("x", 31)), StrKey(strings.Repeat("x", 32)), StrKey(strings.Repeat("x", 300)),
		StrKey("äöü"), BytesKey([]byte("y")), BytesKey(bytes.Repeat([]byte("y"), 256)),
		IntKey(0), IntKey(127), IntKey(128), IntKey(255), IntKey(256), IntKey(65535), IntKey(65536), IntKey(1 << 32),
		Key(msgp.AppendUint64(nil, 1<<63)), IntKey(-1), IntKey(-32), IntKey(-33), IntKey(-129), IntKey(-32769), IntKey(-1<<31 - 1),
		FloatKey(1.5), TupleKey(StrKey("x"), IntKey(0)),
		TupleKey(StrKey("a"), TupleKey(StrKey("b"), IntKey(-1), FloatKey(2.5)), BytesKey([]byte("z"))),
		TupleKey(StrKey("only")),
	}
	if len(keys) != len(want) {
		t.Fatalf("got %d keys, want %d", len(keys), len(want))
	}

	for i := range want {
		if keys[i] != want[i] {
			t.Errorf("key %d: got %x, want %x", i, string(keys[i]), string(want[i]))
		}
	}
	if !bytes.Contains(golden(t, "keys"), []byte(want[22]+want[23]+want[24])) {
		t.Error("Go's form of a key is not the one that Python writes")
	}
	if s := fmt.Sprintf("%v %v %v", keys[24], keys[25], keys[0]); s != `('a', ('b', -1, 2.5), b'z') ('only',) x` {
		t.Errorf("printed as %s", s)
	}
}

func TestGolden_ComputeTask(t *testing.T) {
	in := goldenIncoming(t, "compute-task-buffers")
	big := in.Msgs[0].(*ComputeTask)
	small := in.Msgs[1].(*ComputeTask)
	if big.Key != TupleKey(StrKey("big"), IntKey(0)) || big.RunID != 7 || !reflect.DeepEqual(big.Priority, Priority{0, 1, 2.5}) {
		t.Errorf("got %+v", big)
	}

	d := TupleKey(StrKey("d"), IntKey(1))
	if !reflect.DeepEqual(big.WhoHas, KeyAddresses{{d, []string{"tcp://127.0.0.1:1", "tcp://127.0.0.1:2"}}}) {
		t.Errorf("who_has %+v", big.WhoHas)
	}
	if !reflect.DeepEqual(big.Nbytes, KeySizes{{d, 80}}) || big.ResourceRestrictions["GPU"] != 1 || !big.SpanID.IsNil() {
		t.Errorf("got %+v", big)
	}
	if len(big.RunSpec.Frames) != 2 || len(big.RunSpec.Frames[1]) != 72_000 {
		t.Errorf("big task has frames %v", lengths(big.RunSpec.Frames))
	}
	if len(small.RunSpec.Frames) != 2 || len(small.RunSpec.Frames[1]) != 32 || !bytes.Equal(small.RunSpec.Raw, big.RunSpec.Raw) {
		t.Errorf("small task has frames %v and %x", lengths(small.RunSpec.Frames), small.RunSpec.Raw)
	}
}

func lengths(frames [][]byte) []int {
	out := make([]int, len(frames))
	for i, f := range frames {
		out[i] = len(f)
	}
	return out
}

func TestGolden_TaskMessages(t *testing.T) {
	fin := goldenIncoming(t, "task-finished").Msgs[0].(*TaskFinished)
	if fin.Nbytes != 28 || fin.Typename != "int" || fin.Status != "OK" || fin.Thread.Text() != "140000000000000" ||
		!reflect.DeepEqual(fin.StartStops, []StartStop{{"compute", 1.5, 2, "tcp://127.0.0.1:1"}}) {
		t.Errorf("got %+v", fin)
	}

	erred := goldenIncoming(t, "task-erred").Msgs[0].(*TaskErred)
	if len(erred.Exception.Frames) != 2 || !erred.Traceback.IsNil() || erred.ExceptionText != "ValueError('no')" {
		t.Errorf("got %+v", erred)
	}

	free := goldenIncoming(t, "op-last").Msgs[0].(*FreeKeys)
	if len(free.Keys) != 1 || free.Keys[0] != StrKey("k") || free.StimulusID != "s" {
		t.Errorf("got %+v", free)
	}
}

func TestGolden_ClientBatch(t *testing.T) {
	in := goldenIncoming(t, "client-batch")
	g := in.Msgs[1].(*UpdateGraph)
	if len(g.ExprSer.Frames) < 2 || len(g.Code.Frames) != 1 || len(g.Annotations.Frames) != 1 || len(g.SpanMetadata.Frames) != 1 {
		t.Errorf("frames %d %d %d %d",
			len(g.ExprSer.Frames), len(g.Code.Frames), len(g.Annotations.Frames), len(g.SpanMetadata.Frames))
	}
	if !reflect.DeepEqual(g.Keys, KeySet{TupleKey(StrKey("x"), IntKey(0))}) || g.SubmittingTask != "" ||
		g.FifoTimeout != 0.1 || g.Tasks != nil {
		t.Errorf("got %+v", g)
	}
	if c := in.Msgs[3].(*CancelKeys); !c.Force || c.Reason != "" || len(c.Keys) != 1 {
		t.Errorf("got %+v", c)
	}

	open := goldenIncoming(t, "client-opening")
	if open.Batch || open.Reply || open.Msgs[0].(*RegisterClient).Client != "c" {
		t.Errorf("got %+v", open)
	}
}

func TestGolden_WorkerMessages(t *testing.T) {
	in := goldenIncoming(t, "register-worker")
	w := in.Msgs[0].(*RegisterWorker)
	if in.Reply || w.Name.Text() != "3" || w.MemoryLimit != 0 || w.NThreads != 2 || w.Resources == nil || len(w.Resources) != 0 {
		t.Errorf("got %+v", w)
	}
	if m := w.Metrics; m.CPU != 3 || m.Memory != 12345678 || m.Managed != 9 || m.Executing != 1 || m.InMemory != 4 ||
		m.Bandwidth != 1e8 {
		t.Errorf("metrics %+v", m)
	}

	get := goldenIncoming(t, "get-data")
	if g := get.Msgs[0].(*GetData); !get.Reply || !reflect.DeepEqual(g.Keys, KeySet{StrKey("k")}) || g.Who != "" {
		t.Errorf("got %+v", g)
	}

	id := goldenIncoming(t, "identity")
	if id.Msgs[0].Op() != "identity" || !id.Reply || !id.Close {
		t.Errorf("got %+v", id)
	}
}

func TestGolden_Values(t *testing.T) {
	if s, ok := goldenIncoming(t, "ok").Raw.AsString(); !ok || s != "OK" {
		t.Errorf("got %q", s)
	}
	if in := goldenIncoming(t, "nil"); !in.Raw.IsNil() || in.Msgs != nil {
		t.Errorf("got %+v", in)
	}

	nested := goldenIncoming(t, "nested").Raw
	list, ok := nested.Field("list")
	if !ok || len(list.Frames) != 4 || len(list.Frames[3]) != 72_000 {
		t.Errorf("list has frames %v", lengths(list.Frames))
	}

	pickled, ok := nested.Field("pickled")
	if !ok || len(pickled.Frames) != 2 || !bytes.Contains(pickled.Raw, []byte(pickledMark)) {
		t.Errorf("pickled is %x with frames %v", pickled.Raw, lengths(pickled.Frames))
	}
}
