package requests

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

const clusterToken = `the "token" of <this> test`

// connectReader is like connectTo, with the read-only token.
func connectReader(t *testing.T, s *Server) *wire.Conn {
	t.Helper()

	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.ServeConn(far)
	}()

	c, err := wire.NewConn(t.Context(), near,
		wire.Settings{Access: security.Options{Token: security.ReadOnlyToken(clusterToken)}.Access()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Close()
		<-done
	})
	return c
}

func runWithToken(t *testing.T) *Server {
	t.Helper()
	s := runRequests(t)
	s.scheduler.Options.Wire.Access = security.Options{Token: clusterToken}.Access()
	return s
}

func callOp(t *testing.T, c *wire.Conn, op string) (wire.Opaque, error) {
	t.Helper()
	m, err := wire.NewRequest(op)
	if err != nil {
		t.Fatal(err)
	}
	return c.CallRaw(m)
}

func TestReadOnlyToken_AllowedHandlers(t *testing.T) {
	// Before adding an operation here, read the comment on readOnlyOps.
	allowed := strings.Fields(`check_idle cluster_logs configuration errors explain get_logs get_task_prefix_states get_task_status has_what history
		identity job_logs logs nbytes ncores pools processing programs status uploads who_has worker_logs`)

	s := runWithToken(t)
	ops := slices.Concat(slices.Collect(maps.Keys(s.handlers)), slices.Collect(maps.Keys(s.pythonHandlers)),
		[]string{"added_later", "feed", "subscribe_worker_status"})
	var reached []string
	for _, op := range ops {
		s.handlers[op] = func(*request.Call) (any, error) {
			reached = append(reached, op)
			return nil, nil
		}
	}

	c := connectReader(t, s)
	for _, op := range ops {
		_, err := callOp(t, c, op)
		refused := errors.Is(err, fs.ErrPermission) &&
			strings.Contains(err.Error(), `operation "`+op+`" is not allowed: the token is read-only`)
		if refused == slices.Contains(allowed, op) {
			t.Errorf("%s: %v", op, err)
		}
	}

	unanswered, err := wire.NewRequest("terminate", "reply", false)
	if err = errors.Join(err, c.Send(unanswered)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("a request without a response did not close the connection: %v", err)
	}

	slices.Sort(reached)
	if !slices.Equal(reached, allowed) {
		t.Errorf("reached %v", reached)
	}
}

func TestReadOnlyToken_OpensNoStream(t *testing.T) {
	s := runWithToken(t)
	client, worker := connectReader(t, s), connectReader(t, s)
	if err := client.Send(&wire.RegisterClient{Client: "c"}); err != nil {
		t.Fatal(err)
	}
	if in, err := client.Recv(); err != nil ||
		!strings.Contains(in.Msgs[0].(*wire.StreamStart).Error, `"register-client" is not allowed`) {
		t.Errorf("client: %+v, %v", in, err)
	}

	var reply wire.RegisterWorkerReply
	if err := worker.Call(&wire.RegisterWorker{Address: "tcp://127.0.0.1:1"}, &reply); err != nil ||
		!strings.Contains(reply.Message, "read-only") {
		t.Errorf("worker: %+v, %v", reply, err)
	}

	for _, c := range []*wire.Conn{client, worker} {
		if _, err := c.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("the connection remains open: %v", err)
		}
	}
}

func TestReadOnlyToken_SeesNoSecrets(t *testing.T) {
	s := runWithToken(t)
	const secretText = "visible " + clusterToken + " redis://me:swordfish@store password=swordfish"
	document, err := json.Marshal(map[string]any{"text": secretText, "n": 1})
	if err != nil {
		t.Fatal(err)
	}

	responses := map[string]any{
		"worker_logs": message.OrderedMap{{"worker", []any{[]any{1.5, "INFO", secretText}}}},
		"identity":    message.OrderedMap{{"name", "visible"}, {"credentials", message.OrderedMap{{"store", []any{"swordfish"}}}}},
		"status":      string(document),
	}
	for op, response := range responses {
		s.handlers[op] = func(*request.Call) (any, error) { return message.NewResponse(response), nil }
	}

	c := connectReader(t, s)
	for op := range responses {
		got, err := callOp(t, c, op)
		if text := string(got.Raw); err != nil || strings.Contains(text, "swordfish") ||
			strings.Contains(text, " test") || !strings.Contains(text, "visible") {
			t.Errorf("%s: %q, %v", op, text, err)
		}
		if op == "status" && !json.Valid([]byte(got.Text())) {
			t.Errorf("invalid JSON: %s", got.Text())
		}
	}
}
