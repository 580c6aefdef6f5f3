package requests

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// readOnlyOps lists the operations that the read-only token allows, each with the function
// that removes secrets from its response. All others are refused.
//
// An operation belongs here only if no value of its fields has a side effect, and if its
// response holds no user data. For example, profile and get_task_stream start recording,
// versions can start Python, broadcast forwards any request, call_stack shows arguments,
// and events holds whatever programs publish.
var readOnlyOps = map[string]redactor{
	"status":                 redactJSON,
	"history":                redactJSON,
	"errors":                 redactJSON,
	"pools":                  redactJSON,
	"configuration":          redactJSON,
	"uploads":                redactJSON,
	"identity":               byName,
	"explain":                redactText,
	"programs":               redactText,
	"check_idle":             redactText,
	"logs":                   redactText,
	"get_logs":               redactText,
	"worker_logs":            redactText,
	"job_logs":               redactText,
	"cluster_logs":           redactText,
	"ncores":                 redactText,
	"processing":             redactText,
	"has_what":               redactText,
	"who_has":                redactText,
	"nbytes":                 redactText,
	"get_task_status":        redactText,
	"get_task_prefix_states": redactText,
}

// serveReadOnly handles one message on a connection that has only the read-only token, and
// reports whether the connection is finished. Such a connection never becomes a stream.
func (s *Server) serveReadOnly(r *request.Conn, in wire.Incoming) (finished bool) {
	m := in.Msgs[0]
	redact := readOnlyOps[m.Op()]
	if redact == nil {
		return s.rejectReader(r, in)
	}

	if !in.Reply {
		return in.Close
	}

	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)

	r.ReplyExpected = true
	value, _, _ := s.handle(r, m)
	if _, failed := value.(*wire.Failure); !failed {
		value = redact.response(value)
	}

	_, err := r.Answer(value)
	return err != nil || in.Close
}

// rejectReader tells a peer that its token is read-only, in the form that the peer expects.
func (s *Server) rejectReader(r *request.Conn, in wire.Incoming) (finished bool) {
	op := in.Msgs[0].Op()
	refusal := readOnlyError{&security.ReadOnlyError{Operation: fmt.Sprintf("operation %.100q", op)}}

	// Not a warning, since a reader could then push everything else out of the log.
	s.scheduler.Log.Debug("request refused", "peer", r.NetConn().RemoteAddr(), "error", refusal)

	switch in.Msgs[0].(type) {
	case *wire.RegisterClient:
		_ = r.SendBatch([]wire.Msg{&wire.StreamStart{Error: refusal.Error()}}) // the connection is closed either way
	case *wire.RegisterWorker:
		_ = r.SendValue(&wire.RegisterWorkerReply{Status: "error", Message: refusal.Error()})
	default:
		if !in.Reply {
			return true
		}
		err := r.SendValue(wire.FailureOf(refusal))
		return err != nil || in.Close
	}
	return true
}

// readOnlyError is a refusal that Python peers raise as a PermissionError.
type readOnlyError struct{ *security.ReadOnlyError }

// Pickle implements wire.Pickler.
func (e readOnlyError) Pickle() []byte { return pickle.Error("PermissionError", e.Error()) }

// redactor returns a string of a response without its secrets. The path holds the names
// of the map entries that contain the string.
type redactor func(path []string, text string) string

func redactText(_ []string, text string) string { return secrets.RedactText(text) }

// byName also redacts entries with names such as "password", which workers may register.
func byName(path []string, text string) string {
	if slices.ContainsFunc(path, secrets.IsSecret) {
		return secrets.Redacted
	}
	return secrets.RedactText(text)
}

var jsonString = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// redactJSON redacts each string of a JSON document separately, so that it remains valid.
func redactJSON(_ []string, document string) string {
	done := map[string]string{} // most strings are field names, which repeat
	return jsonString().ReplaceAllStringFunc(document, func(quoted string) string {
		if _, known := done[quoted]; !known {
			var text string
			_ = json.Unmarshal([]byte(quoted), &text)      // an invalid string becomes empty
			b, _ := json.Marshal(secrets.RedactText(text)) // never fails for a string
			done[quoted] = string(b)
		}
		return done[quoted]
	})
}

// response returns a handler's response with its strings redacted.
func (redact redactor) response(value any) any {
	b, err := wire.AppendValue(nil, value)
	if err == nil {
		b, _, err = redact.appendValue(nil, b, nil)
	}
	if err != nil {
		return message.Failure(fmt.Errorf("redact the response for the read-only token: %w", err))
	}
	return wire.Opaque{Raw: b}
}

// appendValue copies the first msgpack value in b to out, and returns the rest of b.
func (redact redactor) appendValue(out, b []byte, path []string) (_, rest []byte, err error) {
	var n uint32
	switch msgp.NextType(b) {
	case msgp.StrType:
		text, rest, err := msgp.ReadStringBytes(b)
		return msgp.AppendString(out, redact(path, text)), rest, err
	case msgp.ArrayType:
		n, b, err = msgp.ReadArrayHeaderBytes(b)
		out = msgp.AppendArrayHeader(out, n)
		for ; n > 0 && err == nil; n-- {
			out, b, err = redact.appendValue(out, b, path)
		}
		return out, b, err
	case msgp.MapType:
		n, b, err = msgp.ReadMapHeaderBytes(b)
		out = msgp.AppendMapHeader(out, n)
		for ; n > 0 && err == nil; n-- {
			var key []byte
			if key, b, err = message.NextValue(b); err == nil {
				out, b, err = redact.appendValue(append(out, key...), b,
					append(path, message.Text(wire.Opaque{Raw: key})))
			}
		}
		return out, b, err
	default:
		value, rest, err := message.NextValue(b)
		return append(out, value...), rest, err
	}
}
