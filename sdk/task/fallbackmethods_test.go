package task

import (
	"encoding/json"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
)

type (
	jsonEnum     int
	jsonExported struct{ N int }
	jsonHidden   struct{ n int }
)

func (jsonEnum) MarshalJSON() ([]byte, error)      { return []byte("0"), nil }
func (*jsonEnum) UnmarshalJSON([]byte) error       { return nil }
func (jsonExported) MarshalJSON() ([]byte, error)  { return []byte("0"), nil }
func (*jsonExported) UnmarshalJSON([]byte) error   { return nil }
func (h jsonHidden) MarshalJSON() ([]byte, error)  { return json.Marshal(h.n) }
func (h *jsonHidden) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &h.n) }

func TestJSONMethods_OnlyIfOtherwiseRejected(t *testing.T) {
	for want, v := range map[string]any{
		"\x07": jsonEnum(7), "\x81\xa1N\x07": jsonExported{7}, "\xc4\x00": json.RawMessage{}, "\xc4\x017": jsonHidden{7},
	} {
		if o, err := EncodeValue(v); err != nil || string(o.Raw) != want {
			t.Errorf("%T: got %q, %v, want %q", v, o.Raw, err, want)
		}
	}
}

func TestFallbackMethods_RejectsUndecodable(t *testing.T) {
	for _, v := range []any{&dynamicpb.Message{}, struct{ jsonHidden }{}} {
		if CheckValue(v) == nil {
			t.Errorf("%T was accepted", v)
		}
	}
}

func TestFallbackMethods_EmbeddingKeepsOtherFields(t *testing.T) {
	type withMessage struct {
		structpb.Value
		N int
	}
	type withJSON struct {
		randomvalues.Boxed[int]
		N int
	}

	for _, v := range []any{&withMessage{N: 7}, &withJSON{N: 7}} {
		got, err := encodeAndDecode(v, reflect.TypeOf(v))
		if err != nil || reflect.ValueOf(got).Elem().Field(1).Int() != 7 {
			t.Errorf("%T: got %v, %v", v, got, err)
		}
		if err := CheckRoundTrip(v); err != nil {
			t.Error(err)
		}
		if mayContainReference(reflect.TypeOf(v), nil) {
			t.Errorf("%T is searched for futures", v)
		}
	}
}

func TestHash_ProtobufMessages(t *testing.T) {
	full, _ := structpb.NewValue(map[string]any{"a": 1, "b": "x", "c": nil, "d": true})
	messages := []*structpb.Value{nil, {}, structpb.NewBoolValue(false), full}

	hashes := map[string]bool{}
	for i, m := range messages {
		for range 20 {
			hash, err := (&Call{Args: []Arg{{Value: randomvalues.Envelope{Value: m}}}}).Hash("")
			hashes[hash] = true
			if err != nil || len(hashes) != i+1 {
				t.Fatalf("%d hashes for %d messages, %v", len(hashes), i+1, err)
			}
			m = proto.CloneOf(m)
		}
	}
}
