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
		m, _ := wire.NewRequest("actor_attribute", "actor", c.Ref.Key, "attribute", c.Method) // keys and strings always encode
		return m
	}
	body := &executeMessage{c}
	o, _ := wire.BodyOpaque(body) // cannot fail: its parts are already encoded
	return &wire.UnknownMsg{Name: "actor_execute", Map: o}
}

// proxyMessage returns a request for the scheduler to forward m to the worker.
func (c *Call) proxyMessage(m *wire.UnknownMsg) *wire.UnknownMsg {
	proxy, _ := wire.NewRequest("proxy", "worker", c.Ref.Address, "msg", m.Map) // m is already encoded
	return proxy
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
	b = msgp.AppendString(msgp.AppendString(b, "op"), "actor_execute")
	b = append(msgp.AppendString(b, "actor"), e.Ref.Key...)
	b = msgp.AppendString(msgp.AppendString(b, "function"), e.Method)
	b = msgp.AppendMapHeader(msgp.AppendString(b, "kwargs"), 0)
	b = msgp.AppendArrayHeader(msgp.AppendString(b, "args"), uint32(len(e.Args)))

	for i := range e.Args {
		var err error
		if b, err = e.Args[i].MarshalMsg(b); err != nil {
			return b, err
		}
	}

	if e.Sig == 0 {
		return b, nil
	}

	b = msgp.AppendUint64(msgp.AppendString(b, "gdask_sig"), e.Sig)
	b = msgp.AppendArrayHeader(msgp.AppendString(b, "gdask_chain"), uint32(len(e.Chain)))
	for _, k := range e.Chain {
		b = append(b, k...)
	}
	return b, nil
}

// result decodes the response to a call.
func (c *Call) result(o wire.Opaque) (wire.Opaque, error) {
	o, err := encodeReply(o)
	if err != nil {
		return o, fmt.Errorf("actor: invalid response from %s to %s: %w", c.Ref.Address, c.Method, err)
	}

	status, _ := o.Field("status")
	if status.Text() == "OK" {
		value, _ := o.Field("result")
		return value, nil
	}

	e := &CallError{Key: c.Ref.Key, Method: c.Method}
	e.Exception, _ = o.Field("exception")
	if text, ok := o.Field("exception_text"); ok {
		e.Message = text.Text()
	}
	if text, ok := o.Field("traceback_text"); ok {
		e.Stack = text.Text()
	}
	e.known = wire.KnownErrors(o)

	if e.Message == "" {
		e.Message, _ = e.Exception.AsString()
		if e.Message == "" {
			e.Message = fmt.Sprintf("undecodable error from another language (%d bytes)", len(e.Exception.Raw))
		}
	}

	return o, e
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
