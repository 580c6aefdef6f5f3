package task

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/sdk/wire"
)

type photo struct {
	Name  string
	Data  []byte
	Text  string
	Tags  []string
	Sizes []float64
	Times []int32
	More  *photo
	Any   any
	Raw   json.RawMessage
	Maps  map[string]string
	Short [3]byte
	Error error
}

// reusing encodes all of its fields from a single reused buffer.
type reusing struct{ Parts [][]byte }

func (r *reusing) EncodeMsgpack(e *msgpack.Encoder) error {
	if err := e.EncodeArrayLen(len(r.Parts)); err != nil {
		return err
	}

	buffer := []byte{}
	for _, p := range r.Parts {
		buffer = append(buffer[:0], p...)
		if err := e.EncodeBytes(buffer); err != nil {
			return err
		}
	}
	return nil
}

func (r *reusing) DecodeMsgpack(d *msgpack.Decoder) error {
	n, err := d.DecodeArrayLen()
	for i := 0; i < n && err == nil; i++ {
		var p []byte
		p, err = d.DecodeBytes()
		r.Parts = append(r.Parts, p)
	}
	return err
}

// many returns values of various shapes whose fields are n bytes long.
func many(n int) []any {
	data, text := bytes.Repeat([]byte{7}, n), strings.Repeat("t", n)
	numbers := slices.Repeat([]float64{1, -2.5}, n/16)
	inner := &photo{Name: "inner", Data: data, Text: text}
	return []any{
		text, data, numbers, celsius(1), blob(data), []string{text, "", text}, []blob{data, nil, {}}, []any{text, 1, data, nil, []any{text}},
		photo{
			Name:  "p",
			Data:  data,
			Text:  text,
			Tags:  []string{"a", text},
			Sizes: numbers,
			Times: slices.Repeat([]int32{-1}, n/4),
			More:  inner,
			Any:   map[string]any{"a": text, "b": []any{data}},
			Raw:   json.RawMessage(text),
			Maps:  map[string]string{"k": text},
			Error: errors.New(text),
		},
		map[string]photo{"x": *inner}, map[string]any{"x": text, "y": data, "z": 1}, map[string]string{text: text}, map[int][]byte{3: data},
		[]*photo{inner, nil, inner}, struct{ P **[]byte }{new(&data)}, struct{ P *string }{&text}, map[string][2]string{"x": {text, text}},
		&reusing{[][]byte{bytes.Repeat([]byte{1}, n), bytes.Repeat([]byte{2}, n)}}, []any{names{"a": text}}, packed{data}, []packed{{data}, {[]byte("x")}},
		[][]byte{data, {}, data}, [][]string{{text}}, [][]float64{numbers, {}, nil}, struct{ V vector }{slices.Repeat([]float32{1.5}, n/4)},
		map[string][1 << 17]byte{"a": {1}, "b": {2}, "c": {3}},
	}
}

func TestLargeFields_RoundTrip(t *testing.T) {
	for _, n := range []int{0, 16, 100, FrameSize - 16, FrameSize, 3 * FrameSize} {
		for _, v := range many(n) {
			small, err := EncodeValue(v)
			if err != nil {
				t.Fatal(err)
			}

			for name, encode := range map[string]func() (wire.Opaque, error){
				"in frames": func() (wire.Opaque, error) { return EncodeLarge(v) },
				"for older peers": func() (wire.Opaque, error) {
					o, err := EncodeLarge(v)
					if err == nil {
						o, err = o.Plain()
					}
					return o, err
				},
				"again": func() (wire.Opaque, error) { // like an argument that is received and forwarded
					o, err := EncodeLarge(v)
					if err != nil {
						return o, err
					}
					e := encoder{frames: [][]byte{nil, nil, nil}}
					err = e.splice(o)
					return wire.Opaque{Raw: e.b, Frames: e.frames}, err
				},
			} {
				o, err := encode()
				if err != nil {
					t.Errorf("%T of %d bytes, %s: %v", v, n, name, err)
					continue
				}
				if got, err := DecodeValue(o, reflect.TypeOf(v)); err != nil || !reflect.DeepEqual(got, v) {
					t.Errorf("%T of %d bytes, %s: got another value, %v", v, n, name, err)
				}

				asAny := v
				if _, ok := nameForReceiver(reflect.TypeOf(v)); !ok { // anonymous struct
					asAny, _ = DecodeValue(small, nil)
				}
				if got, err := DecodeValue(o, nil); err != nil || !reflect.DeepEqual(got, asAny) {
					t.Errorf("%T of %d bytes, %s, as any: got a %T, want %T, %v", v, n, name, got, asAny, err)
				}
			}
		}
	}
}

// Neither the encoder nor the decoder copies large fields.
func TestLargeFields_ZeroCopy(t *testing.T) {
	v := photo{Data: make([]byte, FrameSize), Text: strings.Repeat("t", FrameSize), Sizes: make([]float64, FrameSize)}
	o, err := EncodeLarge(v)
	if err != nil || len(o.Frames) != 6 || len(o.Raw) > 1000 {
		t.Fatalf("%d bytes of msgpack and %d frames, %v", len(o.Raw), len(o.Frames), err)
	}

	got, err := DecodeValue(o, reflect.TypeFor[photo]())
	if err != nil {
		t.Fatal(err)
	}

	p := got.(photo)
	if &p.Data[0] != &v.Data[0] || unsafe.StringData(p.Text) != unsafe.StringData(v.Text) || &p.Sizes[0] != &v.Sizes[0] {
		t.Error("a field was copied")
	}
	if o, err := EncodeLarge(v.Text); err != nil || len(o.Frames) != 2 {
		t.Errorf("a text has %d frames, %v", len(o.Frames), err)
	}
}

// Enabling large fields adds no overhead for small values.
func TestLargeFields_SmallStayInline(t *testing.T) {
	for _, v := range many(100)[:len(many(100))-1] {
		small, err := EncodeValue(v)
		if err != nil {
			t.Fatal(err)
		}
		if o, err := EncodeLarge(v); err != nil || len(o.Frames) > 0 || len(o.Raw) > len(small.Raw)+100 {
			t.Errorf("%T: got %d frames and %d bytes, want %d, %v", v, len(o.Frames), len(o.Raw), len(small.Raw), err)
		}
	}
}
