package task

import (
	"bytes"
	"encoding/json"
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/sdk/internal/promoted"
)

var protoMethods = &methods{
	encoder:     reflect.TypeFor[proto.Message](),
	decoder:     reflect.TypeFor[proto.Message](),
	encoderName: "proto.Marshal",
	decoderName: "proto.Unmarshal",
	write: func(e *encoder, v any) error {
		// Task keys are hashes of this encoding.
		return e.marshaled(proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(v.(proto.Message)))
	},
	read: func(b []byte, v any) error {
		return proto.UnmarshalOptions{AllowPartial: true}.Unmarshal(b, v.(proto.Message))
	},
}

var jsonMethods = &methods{
	encoder:     reflect.TypeFor[json.Marshaler](),
	decoder:     reflect.TypeFor[json.Unmarshaler](),
	encoderName: "MarshalJSON",
	decoderName: "UnmarshalJSON",
	write: func(e *encoder, v any) error {
		return e.marshaled(v.(json.Marshaler).MarshalJSON())
	},
	read: func(b []byte, v any) error {
		return v.(json.Unmarshaler).UnmarshalJSON(bytes.Clone(b))
	},
}

// isFallback reports whether m, which may be nil, came from fallbackMethods.
func (m *methods) isFallback() bool { return m == protoMethods || m == jsonMethods }

// fallbackMethods returns the protobuf or JSON methods of a type that would be rejected without them, or nil.
// All other types must keep the encoding that stored values have.
func fallbackMethods(t reflect.Type) *methods {
	var m *methods
	switch p := reflect.PointerTo(t); {
	case t.PkgPath() == "google.golang.org/protobuf/types/dynamicpb": // the receiver would lack the descriptor
		return nil
	case p.Implements(protoMethods.encoder) && promoted.IsDeclared(t, "ProtoReflect"):
		m = protoMethods
	case p.Implements(jsonMethods.encoder) && p.Implements(jsonMethods.decoder) && promoted.IsDeclared(t, "MarshalJSON"):
		m = jsonMethods
	default:
		return nil
	}

	isRejected := func(t reflect.Type) bool { return hidesFields(t) || omittedByEmbedded(t) != "" }
	hasMethods := func(t reflect.Type) bool { return declaredMethods(t) != nil }
	if !reaches(t, isRejected, hasMethods, map[reflect.Type]bool{}) {
		return nil
	}
	return m
}
