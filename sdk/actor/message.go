package actor

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// message returns the request in Dask's format. Calls from Go, which carry a signature,
// add fields prefixed with "gdask".
func (c *Call) message() *wire.UnknownMsg {
	if c.Attribute {
		// Keys and strings always encode.
		m, _ := wire.NewRequest("actor_attribute", "actor", c.Ref.Key, "attribute", c.Method)
		return m
	}

	body := &executeMessage{c}
	o, _ := wire.BodyOpaque(body) // cannot fail: its parts are already encoded
	return &wire.UnknownMsg{Name: "actor_execute", Map: o}
}

// executeMessage encodes a call as an actor_execute operation.
type executeMessage struct{ *Call }

// EachOpaque implements wire.Carrier.
func (e *executeMessage) EachOpaque(f func(*wire.Opaque)) {
	for i := range e.Args {
		f(&e.Args[i])
	}
}

// MarshalMsg implements msgp.Marshaler.
func (e *executeMessage) MarshalMsg(b []byte) ([]byte, error) {
	fields := uint32(5)
	if e.Sig != 0 {
		fields += 2
	}

	b = msgp.AppendMapHeader(b, fields)

	b = msgp.AppendString(b, "op")
	b = msgp.AppendString(b, "actor_execute")

	b = msgp.AppendString(b, "actor")
	b = append(b, e.Ref.Key...)

	b = msgp.AppendString(b, "function")
	b = msgp.AppendString(b, e.Method)

	b = msgp.AppendString(b, "kwargs")
	b = msgp.AppendMapHeader(b, 0)

	b = msgp.AppendString(b, "args")
	b = msgp.AppendArrayHeader(b, uint32(len(e.Args)))
	for i := range e.Args {
		var err error
		if b, err = e.Args[i].MarshalMsg(b); err != nil {
			return b, err
		}
	}

	if e.Sig == 0 {
		return b, nil
	}

	b = msgp.AppendString(b, "gdask_sig")
	b = msgp.AppendUint64(b, e.Sig)

	b = msgp.AppendString(b, "gdask_chain")
	b = msgp.AppendArrayHeader(b, uint32(len(e.Chain)))
	for _, k := range e.Chain {
		b = append(b, k...)
	}
	return b, nil
}

// result decodes the response to a call.
func (c *Call) result(reply wire.Opaque) (wire.Opaque, error) {
	reply, err := encodeReply(reply)
	if err != nil {
		return reply, fmt.Errorf("actor: invalid response from %s to %s: %w", c.Ref.Address, c.Method, err)
	}

	status, _ := reply.Field("status")
	if status.Text() == "OK" {
		value, _ := reply.Field("result")
		return value, nil
	}

	callErr := &CallError{Key: c.Ref.Key, Method: c.Method}
	callErr.Exception, _ = reply.Field("exception")
	if text, ok := reply.Field("exception_text"); ok {
		callErr.Message = text.Text()
	}
	if text, ok := reply.Field("traceback_text"); ok {
		callErr.Stack = text.Text()
	}
	callErr.known = wire.KnownErrors(reply)

	if callErr.Message == "" {
		callErr.Message, _ = callErr.Exception.AsString()
		if callErr.Message == "" {
			callErr.Message = fmt.Sprintf("undecodable error from another language (%d bytes)", len(callErr.Exception.Raw))
		}
	}

	return reply, callErr
}

// encodeReply encodes a response that was passed by reference within this process.
func encodeReply(o wire.Opaque) (wire.Opaque, error) {
	if o.Ref == nil || o.Raw != nil {
		return o, nil
	}

	switch v := o.Ref.(type) {
	case wire.Opaque:
		return v, nil
	case msgp.Marshaler:
		return wire.BodyOpaque(v)
	default:
		return wire.OpaqueOf(v)
	}
}
