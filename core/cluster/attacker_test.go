package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// attacker connects to one server without the token. Its connections stay open until the
// test finishes.
type attacker struct {
	dial    func() (net.Conn, error)
	token   security.Options // used to record authorized traffic
	refusal string           // expected in responses to requests
	open    []net.Conn
}

func (a *attacker) connect() (net.Conn, error) {
	c, err := a.dial()
	if err == nil {
		a.open = append(a.open, c)
		err = c.SetDeadline(time.Now().Add(30 * time.Second))
	}
	return c, err
}

// send writes b to a new connection and returns the response. It returns an error if the
// server leaves the connection open.
func (a *attacker) send(b []byte) ([]byte, error) {
	c, err := a.connect()
	if err != nil {
		return nil, err
	}
	_, _ = c.Write(b) // the server may close the connection early

	response, err := io.ReadAll(c)
	if n, ok := errors.AsType[net.Error](err); ok && n.Timeout() {
		return response, errors.New("the server leaves the connection open")
	}
	return response, nil
}

// frames encodes parts as a message.
func frames(parts ...[]byte) []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(8+8*len(parts)+len(bytes.Join(parts, nil))))
	b = binary.LittleEndian.AppendUint64(b, uint64(len(parts)))
	for _, p := range parts {
		b = binary.LittleEndian.AppendUint64(b, uint64(len(p)))
	}
	return append(b, bytes.Join(parts, nil)...)
}

// lengths returns a message header.
func lengths(n ...uint64) (b []byte) {
	for _, x := range n {
		b = binary.LittleEndian.AppendUint64(b, x)
	}
	return b
}

func message(fields map[string]any) []byte {
	b, err := msgp.AppendIntf(nil, fields)
	if err != nil {
		panic(err)
	}
	return frames(b)
}

// greeting returns a Dask peer's handshake.
func greeting() []byte { return message(map[string]any{"compression": nil, "pickle-protocol": 5}) }

// bytesAttack sends raw bytes and expects nothing back except the server's handshake.
func bytesAttack(b ...[]byte) func(*attacker) error {
	return func(a *attacker) error {
		response, err := a.send(bytes.Join(b, nil))
		if err == nil && len(response) > 380 { // the handshake and a verdict
			err = fmt.Errorf("the server answers %q", response)
		}
		return err
	}
}

// request sends a request without a proof. The server must explain the rejection and
// close the connection.
func request(op string, fields ...any) func(*attacker) error {
	return func(a *attacker) error {
		m := map[string]any{"op": op, "reply": true}
		for i := 0; i < len(fields); i += 2 {
			m[fields[i].(string)] = fields[i+1]
		}

		response, err := a.send(append(greeting(), message(m)...))
		if err == nil && op != "register_nanny" && !bytes.Contains(response, []byte(a.refusal)) {
			err = fmt.Errorf("the server answers %q", response)
		}
		return err
	}
}

// replay records the traffic of an authorized client or worker and sends it again.
func replay(register wire.Msg) func(*attacker) error {
	return func(a *attacker) error {
		nc, err := a.connect()
		if err != nil {
			return err
		}

		r := &recorder{Conn: nc}
		c, err := wire.NewConn(context.Background(), r, wire.Settings{Access: a.token.Access()})
		if err != nil {
			return err
		}

		if err = c.Send(register); err == nil {
			_, err = c.Recv()
		}

		if err = errors.Join(err, c.Close()); err != nil {
			return fmt.Errorf("with the token: %w", err)
		}

		response, err := a.send(r.sent.Bytes())
		if err == nil && (!bytes.Contains(response, []byte("a different token")) ||
			bytes.Contains(response, []byte("stream-start")) || bytes.Contains(response, []byte("heartbeat-interval"))) {
			err = fmt.Errorf("the server answers %q", response)
		}
		return err
	}
}

type recorder struct {
	net.Conn
	sent bytes.Buffer
}

func (r *recorder) Write(b []byte) (int, error) {
	r.sent.Write(b)
	return r.Conn.Write(b)
}

// many opens n connections, writes b to each and leaves them open.
func many(n int, b []byte) func(*attacker) error {
	return func(a *attacker) error {
		for range n {
			c, err := a.connect()
			if err != nil {
				return err
			}
			_, _ = c.Write(b) // the server may have closed the connection
		}
		return nil
	}
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // never fails
	return b
}

// Numbers of connections in a flood. Those that a server holds open must far exceed its
// limit. Those that it rejects at their first bytes only have to reveal a leak.
const (
	heldFlood     = 3000
	rejectedFlood = 600
)

// floods returns attacks on protocols layered over TCP, before the peer is authenticated.
func floods(httpConns int) map[string]func(*attacker) error {
	return map[string]func(*attacker) error{
		"half-open connections":  many(heldFlood, nil),
		"random bytes":           many(rejectedFlood, randomBytes(1, 1000)),
		"half a greeting of TLS": many(heldFlood, []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03")),
		"half a request of HTTP": many(httpConns, []byte("GET / HTTP/1.1\r\nHost: localhost\r\n")),
		"request without its content": many(httpConns,
			[]byte("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n")),
	}
}

// attacks returns attacks by unauthenticated peers on a scheduler or worker.
func attacks() map[string]func(*attacker) error {
	proof := map[string]any{"gdask-random": make([]byte, 32), "gdask-proof": make([]byte, 32)}
	run := map[string]any{"op": "run", "function": []byte("cos\nsystem\n(S'true'\ntR."), "wait": true}
	return map[string]func(*attacker) error{
		"random bytes":                     bytesAttack(randomBytes(1, 1000)),
		"many random bytes":                bytesAttack(randomBytes(2, 1<<20)),
		"random bytes after the handshake": bytesAttack(greeting(), randomBytes(3, 1000)),
		"zeros":                            bytesAttack(make([]byte, 100_000)),
		"request of a browser":             bytesAttack([]byte("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n")),
		"greeting of TLS":                  bytesAttack([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), randomBytes(4, 508)),
		"giant message":                    bytesAttack(lengths(math.MaxUint64, 1, 10), make([]byte, 10)),
		"giant number of frames":           bytesAttack(lengths(16, 1<<40, 10)),
		"giant frame":                      bytesAttack(lengths(1<<40, 1, 1<<40-16)),
		"giant frame after the handshake":  bytesAttack(greeting(), lengths(1<<30, 1, 1<<30-16)),
		"lengths whose sum is small":       bytesAttack(lengths(32, 2, math.MaxUint64, 9), make([]byte, 8)),
		"message without frames":           bytesAttack(lengths(8, 0)),
		"region that ends within a frame":  bytesAttack(lengths(20, 1, 10), make([]byte, 10)),
		"many frames":                      bytesAttack(frames(make([][]byte, 10_000)...)),
		"handshake with deep nesting":      bytesAttack(frames(bytes.Repeat([]byte{0x91}, 60_000))),
		"request with deep nesting": bytesAttack(greeting(),
			frames(append([]byte("\x82\xa2op\xa8identity\xa1x"), bytes.Repeat([]byte{0x91}, 60_000)...))),
		"handshake that is a list":         bytesAttack(frames([]byte{0x91, 0x01})),
		"map with more entries than bytes": bytesAttack(frames([]byte{0xdf, 0xff, 0xff, 0xff, 0xff})),
		"text that is longer than its end": bytesAttack(frames([]byte{0x81, 0xdb, 0xff, 0xff, 0xff, 0xff, 'a'})),
		"handshake of another version":     bytesAttack(message(map[string]any{"gdask": 99, "gdask-oldest": 98})),
		"a second handshake":               bytesAttack(greeting(), greeting()),
		"proof before the handshake":       bytesAttack(message(proof), greeting(), message(run)),
		"wrong proof, and then a request":  bytesAttack(greeting(), message(proof), message(run)),
		"proof without content": bytesAttack(greeting(),
			message(map[string]any{"gdask-random": []byte{}, "gdask-proof": []byte{}})),
		"proof of the wrong type": bytesAttack(greeting(),
			message(map[string]any{"gdask-random": 1, "gdask-proof": "x"})),
		"verdict in place of a proof":       bytesAttack(greeting(), message(map[string]any{"gdask-verdict": ""}), message(run)),
		"answer to nothing":                 bytesAttack(greeting(), frames([]byte("\xa2OK")), message(run)),
		"half-open connections":             many(3000, nil),
		"half a handshake":                  many(500, greeting()[:20]),
		"handshake, and then nothing":       many(500, greeting()),
		"announced frame that never comes":  many(500, append(greeting(), lengths(60_000, 1, 60_000-16)...)),
		"replayed client":                   replay(&wire.RegisterClient{Client: "replayed"}),
		"registration of a client":          request("register-client", "client", "x"),
		"registration of a worker":          request("register-worker", "address", "tcp://192.0.2.1:1", "nthreads", 100, "status", "running"),
		"registration of a nanny":           request("register_nanny", "address", "tcp://192.0.2.1:1"),
		"function":                          request("run", "function", run["function"]),
		"function in the scheduler":         request("run_function", "function", run["function"]),
		"function in all workers":           request("broadcast", "msg", run),
		"function in a worker by proxy":     request("proxy", "worker", "tcp://127.0.0.1:1", "msg", run),
		"plugin of the scheduler":           request("register_scheduler_plugin", "name", "x", "plugin", run["function"]),
		"plugin of the workers":             request("register_worker_plugin", "name", "x", "plugin", run["function"]),
		"plugin of the nannies":             request("register_nanny_plugin", "name", "x", "plugin", run["function"]),
		"program":                           request("program_offer", "client", "x", "program", strings.Repeat("ab", 32), "executables", []any{}),
		"end of the server":                 request("terminate"),
		"restart of all workers":            request("restart", "timeout", 1),
		"retirement of all workers":         request("retire_workers", "close_workers", true, "remove", true),
		"data":                              request("get_data", "keys", []any{"x"}, "who", "x"),
		"results":                           request("gather", "keys", []any{"x"}),
		"dump of the state":                 request("dump_cluster_state_to_url", "url", "file:///tmp/x"),
		"what the server is":                request("identity"),
		"stream of the state of all worker": request("subscribe_worker_status"),
	}
}
