package gdask

import (
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/wire"
)

// bindable is implemented by futures and actors. They are serialized as a key, and a
// client is needed to turn the key back into a future.
type bindable interface{ bind(c *Client) }

var bindableType = reflect.TypeFor[bindable]()

// Bind associates the futures and actors contained in *v with c. It is needed only for
// values that the program decoded itself, and for task arguments that contain futures; in
// a task, pass the client from [TaskClient]. Results, queue items and variable values are
// already bound.
func Bind[V any](c *Client, v *V) { bindValue(c, reflect.ValueOf(v).Elem(), 64) }

// bindValue binds the futures and actors in v, descending at most depth levels.
func bindValue(c *Client, v reflect.Value, depth int) {
	if depth == 0 || !holdsBindable(v.Type()) {
		return
	}

	if v.CanAddr() {
		if b, ok := reflect.TypeAssert[bindable](v.Addr()); ok {
			b.bind(c)
			return
		}
	}

	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			bindValue(c, v.Elem(), depth-1)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			bindValue(c, v.Index(i), depth-1)
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			// Map values are not addressable, so bind a copy and store it.
			elem := reflect.New(v.Type().Elem()).Elem()
			elem.Set(it.Value())
			bindValue(c, elem, depth-1)
			if key := it.Key(); v.MapIndex(key).IsValid() { // storing a NaN key would add an entry
				v.SetMapIndex(key, elem)
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				bindValue(c, v.Field(i), depth-1)
			}
		}
	}
}

// bindableTypes caches the result of holdsBindable for each type.
var bindableTypes sync.Map

// holdsBindable reports whether values of type t can contain futures or actors.
func holdsBindable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Pointer, reflect.Map, reflect.Struct:
	default:
		return false
	}

	if known, ok := bindableTypes.Load(t); ok {
		return known == true
	}

	holds := searchBindable(t, map[reflect.Type]bool{})
	bindableTypes.Store(t, holds)
	return holds
}

func searchBindable(t reflect.Type, seen map[reflect.Type]bool) bool {
	if t.Implements(bindableType) || reflect.PointerTo(t).Implements(bindableType) {
		return true
	}
	if seen[t] {
		return false
	}
	seen[t] = true

	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Pointer, reflect.Map:
		return searchBindable(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() && searchBindable(f.Type, seen) {
				return true
			}
		}
	}

	return false
}

// MarshalBinary implements encoding.BinaryMarshaler. The encoding holds only the future's
// key and does not keep the result alive, so do not release the future until the receiver
// has decoded its copy.
func (f *Future[R]) MarshalBinary() ([]byte, error) { return []byte(f.TaskKey()), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler. Call [Bind] before using the
// decoded future.
func (f *Future[R]) UnmarshalBinary(b []byte) error {
	k, _, err := wire.ParseKey(b)
	if err != nil {
		return err
	}

	*f = Future[R]{untypedFuture: client.FutureWithoutClient(k)}
	return nil
}

// bind associates a decoded future with c.
func (f *Future[R]) bind(c *Client) {
	if f.untypedFuture.HasClient() {
		return
	}

	untyped := c.client.FuturesOf([]wire.Key{f.untypedFuture.Key()})
	original := newFutures[R](c, untyped)[0]
	*f = Future[R]{c: c, untypedFuture: original.untypedFuture, original: original}
}
