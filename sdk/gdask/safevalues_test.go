package gdask_test

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
)

type mailbag struct {
	List  []*structpb.Value
	ByDay map[time.Time]randomvalues.Envelope
	JSON  randomvalues.Boxed[string]
	Any   any
}

var (
	sameMessage = gdask.Func[*structpb.Value]("values.message", func(v *structpb.Value) *structpb.Value { return v })
	sameMailbag = gdask.Func[mailbag]("values.mailbag", func(v mailbag) mailbag { return v })
	keyedByNow  = gdask.Func[any]("values.now", func() any { return map[time.Time]int8{time.Now(): 1} })
	fullMirror  = gdask.ActorFunc[*mirror]("values.full", func() *mirror { return &mirror{last: make([]byte, 1e6)} })
)

func TestValues_RandomMessagesBetweenWorkers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}

	ctx, c := twoWorkerProcesses(t)
	first := gdask.Options{Workers: []string{"0"}}
	second := gdask.Options{Workers: []string{"1"}}
	for seed := range uint64(60) {
		message := randomvalues.Of[*structpb.Value](seed).Value()
		gotMessage, err := sameMessage.With(second).Do(ctx, c, sameMessage.With(first).Submit(c, message))
		must(t, err)

		bag := randomvalues.Of[mailbag](seed).Value()
		gotBag, err := sameMailbag.With(second).Do(ctx, c, sameMailbag.With(first).Submit(c, bag))
		must(t, err)

		if !randomvalues.Same(reflect.ValueOf([]any{message, bag}), reflect.ValueOf([]any{gotMessage, gotBag})) {
			t.Fatalf("the values of seed %d changed", seed)
		}
	}
}

// firstWrite keeps what is written to it while it has room.
type firstWrite chan string

func (w firstWrite) Write(b []byte) (int, error) {
	select {
	case w <- string(b):
	default:
	}
	return len(b), nil
}

func TestValues_KeyWarningReachesClient(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}

	ctx := testContext(t, time.Minute)
	stderr := make(firstWrite, 1)
	c, err := gdask.NewClient(ctx, withProfile(oneWorkerProcess()), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })

	_, err = keyedByNow.Do(ctx, c)
	must(t, err)

	select {
	case line := <-stderr:
		if !strings.Contains(line, "map[time.Time]int8") || !strings.Contains(line, "t.UTC()") {
			t.Errorf("got %q", line)
		}
	case <-ctx.Done():
		t.Error("no warning arrived")
	}
}

func TestActors_SizeDoesNotReadObject(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, clusterKinds["threads"])
	f := fullMirror.Submit(c)
	must(t, f.Exception(ctx))

	sizes, err := c.Admin().NBytes(ctx, f)
	if err != nil || sizes[f.Key()] != 16 {
		t.Errorf("got %v, %v", sizes, err)
	}
}

func TestBind_KeepsNaNKeys(t *testing.T) {
	m := map[float64]*gdask.Future[int]{math.NaN(): nil}
	gdask.Bind(nil, &m)
	if len(m) != 1 {
		t.Errorf("got %v", m)
	}
}
