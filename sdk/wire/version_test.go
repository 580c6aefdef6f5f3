package wire

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/security"
)

// meet accepts a connection from a peer with the given handshake. It returns the peer's side, which has read the
// server's handshake, that handshake, and a function that waits for the server's verdict.
func meet(t *testing.T, handshake map[string]any) (peer *Conn, theirs []byte, verdict func() error) {
	t.Helper()
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })

	accepted := make(chan error, 1)
	go func() {
		_, err := AcceptConn(t.Context(), far, Settings{})
		accepted <- err
	}()

	peer = NewPlainConn(near, Settings{})
	if err := peer.SendValue(handshake); err != nil {
		t.Fatal(err)
	}

	in, err := peer.Recv()
	if err != nil {
		t.Fatalf("the server sent no handshake: %v", err)
	}
	return peer, in.Raw.Raw, func() error { return <-accepted }
}

func TestVersion_RefusesOtherGoPeers(t *testing.T) {
	for version, advice := range map[int]string{
		ProtocolVersion - 1: "rebuild it first",
		ProtocolVersion:     "",
		ProtocolVersion + 1: "upgrade gdask here",
	} {
		_, handshake, verdict := meet(t, map[string]any{versionField: version, oldestVersionField: 1})
		if intField(handshake, versionField) != ProtocolVersion || intField(handshake, oldestVersionField) != ProtocolVersion {
			t.Errorf("version %d was sent %q, from which it cannot tell the mismatch", version, handshake)
		}

		err := verdict()
		if (err == nil) != (advice == "") || (err != nil && (!IsFinal(err) || !strings.Contains(err.Error(), advice))) {
			t.Errorf("version %d: got %v, want %q", version, err, advice)
		}
	}
}

func TestVersion_TellsOtherPythonPackagesWhy(t *testing.T) {
	for version, advice := range map[any]string{
		true:                "has protocol version 1, but the cluster has version " + strconv.Itoa(ProtocolVersion) + "; upgrade the package",
		ProtocolVersion + 1: "upgrade the cluster",
	} {
		peer, _, verdict := meet(t, map[string]any{sendsTasksField: version})

		request, _ := NewRequest("identity", "reply", true)
		if _, err := peer.CallRaw(request); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("version %v: got %v, want %q", version, err, advice)
		}
		if refused, ok := errors.AsType[*VersionError](verdict()); !ok || !refused.IsPackage {
			t.Errorf("version %v: the server got %v", version, refused)
		}
	}
}

func TestVersion_AcceptsDaskAndOwnPackage(t *testing.T) {
	for _, handshake := range []map[string]any{{"compression": nil}, {sendsTasksField: ProtocolVersion}} {
		if _, _, verdict := meet(t, handshake); verdict() != nil {
			t.Errorf("%v was refused", handshake)
		}
	}
}

func TestVersion_RefusalIsLoggedByDefault(t *testing.T) {
	var logged strings.Builder
	log := hclog.New(&hclog.LoggerOptions{Output: &logged, Level: hclog.Warn})

	LogRefusal(log, security.Options{}.Access(), &net.TCPAddr{}, &HandshakeError{Err: &VersionError{Theirs: 1}})
	if !strings.Contains(logged.String(), "protocol version 1") {
		t.Errorf("logged %q", logged.String())
	}
}

func TestVersion_MatchesPythonPackage(t *testing.T) {
	source, err := os.ReadFile("../python/gdask/_protocol.py")
	if want := fmt.Sprintf("\nVERSION = %d ", ProtocolVersion); err != nil || !strings.Contains(string(source), want) {
		t.Errorf("_protocol.py lacks %q: %v", want, err)
	}
}
