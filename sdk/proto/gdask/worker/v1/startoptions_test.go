package workerv1

import (
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/sdk/worker"
)

// fill recursively sets every field of v to a non-zero value.
func fill(t *testing.T, v reflect.Value) {
	t.Helper()

	if v.Type() == reflect.TypeFor[time.Duration]() {
		v.SetInt(int64(time.Second))
		return
	}
	if v.Type() == reflect.TypeFor[time.Time]() {
		v.Set(reflect.ValueOf(time.Unix(1e9, 0).UTC()))
		return
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	case reflect.Float64:
		v.SetFloat(0.5)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0))
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(t, value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("name"), value)
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field)
		}
	default:
		t.Fatalf("an option has the type %v; add it to this test", v.Type())
	}
}

func TestStartOptions_RoundTrip(t *testing.T) {
	var sent worker.StartOptions
	fill(t, reflect.ValueOf(&sent).Elem())

	request, err := NewStartRequest(sent)
	if err != nil {
		t.Fatal(err)
	}

	wire, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}

	var arrived StartRequest
	if err := proto.Unmarshal(wire, &arrived); err != nil {
		t.Fatal(err)
	}

	got, err := arrived.StartOptions()
	if err != nil {
		t.Fatal(err)
	}

	sent.NannyListen = "" // only used by the host
	if !reflect.DeepEqual(got, sent) {
		t.Errorf("arrived as\n%+v, sent\n%+v", got, sent)
	}
}

func TestStartOptions_Defaults(t *testing.T) {
	got, err := (&StartRequest{Scheduler: "s"}).StartOptions()
	if want := (worker.StartOptions{Scheduler: "s", NThreads: 1}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := (&StartRequest{OptionsJson: []byte("{")}).StartOptions(); err == nil {
		t.Error("broken JSON is accepted")
	}
}
