package child

import (
	"fmt"
	"sync"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// storedValues holds the results and inputs that the worker refers to by handle.
type storedValues struct {
	mu       sync.RWMutex
	byHandle map[uint64]any
}

func (s *storedValues) add(handle uint64, v any) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byHandle == nil {
		s.byHandle = make(map[uint64]any)
	}
	s.byHandle[handle] = v
}

func (s *storedValues) get(handle uint64) (any, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	v, ok := s.byHandle[handle]
	if !ok {
		return nil, fmt.Errorf("program host: unknown value handle %d; the worker may have released it", handle)
	}
	return v, nil
}

// release frees the values for handles and stops any actors among them.
func (s *storedValues) release(handles []uint64, as *actors.Actors) {
	if len(handles) == 0 {
		return
	}

	var released []*actors.Actor

	s.mu.Lock()
	for _, h := range handles {
		if a, ok := s.byHandle[h].(*actors.Actor); ok {
			released = append(released, a)
		}
		delete(s.byHandle, h)
	}
	s.mu.Unlock()

	for _, a := range released {
		as.Remove(a)
	}
}

// input returns the value of a run's input. Encoded values are decoded on first use.
func (s *storedValues) input(in *programhost.Input) (any, error) {
	switch {
	case in.Value.IsZero() && in.Handle != 0:
		return s.get(in.Handle)
	case in.Handle == 0:
		return values.NewEncoded(in.Value), nil
	}

	v := values.NewEncoded(in.Value)
	s.add(in.Handle, v)
	return v, nil
}

// encode encodes the values for handles. If exact is set, it rejects values that would
// not survive a round trip. If shared is set, it leaves large values in shared memory for
// the next process that needs them.
func (s *storedValues) encode(handles []uint64, exact, shared bool) []programhost.Value {
	encoded := make([]programhost.Value, len(handles))
	for i, h := range handles {
		v, err := s.get(h)
		if err == nil && exact {
			err = values.CheckExact(v)
		}

		switch {
		case err != nil:
		case shared:
			encoded[i].Value, err = values.EncodeShared(v)
		default:
			encoded[i].Value, err = values.Encode(v)
		}

		if err != nil {
			encoded[i] = programhost.Value{Error: err.Error()}
		}
	}

	return encoded
}

// maxPlainText is the maximum length in bytes of a string returned by value.
const maxPlainText = 256

// encodePlain encodes v if it is short and survives a round trip unchanged. Otherwise it
// returns false.
func encodePlain(v any) (wire.Opaque, bool) {
	switch v := v.(type) {
	case nil, bool, int, float64:
	case string:
		if len(v) > maxPlainText {
			return wire.Opaque{}, false
		}
	default:
		return wire.Opaque{}, false
	}

	o, err := task.EncodeValue(v)
	return o, err == nil
}
