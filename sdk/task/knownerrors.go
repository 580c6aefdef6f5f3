package task

import (
	"errors"
	"reflect"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// RegisterErrorType lets errors.As match errors of type E that come from other processes,
// provided that they also registered E. The error's fields are encoded like any other
// value, up to 64 KiB. For larger errors, only the message is sent.
func RegisterErrorType[E error](name string) error {
	identity := func(e E) E { return e }
	return RegisterErrorFields(name, identity, identity)
}

// RegisterErrorFields is like RegisterErrorType, for errors that cannot be serialized
// directly. fields extracts the data to send, and build reconstructs the error from it.
func RegisterErrorFields[E error, F any](name string, fields func(E) F, build func(F) E) error {
	t := reflect.TypeFor[F]()
	if err := CheckType(t); err != nil {
		return err
	}

	encode := func(e E) ([]byte, error) {
		o, err := EncodeValue(fields(e))
		if err == nil && len(o.Frames) > 0 {
			err = errors.New("error is too large")
		}
		return o.Raw, err
	}

	decode := func(data []byte) (E, error) {
		v, err := DecodeValue(wire.Opaque{Raw: data}, t)
		if err != nil {
			var zero E
			return zero, err
		}
		f, _ := v.(F)
		return build(f), nil
	}

	return knownerrors.RegisterType(name, encode, decode)
}
