package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/security"
)

// firstRequestTimeout is how long a peer has to start its first request after the handshake.
const firstRequestTimeout = 30 * time.Second

// AcceptConn is the server-side counterpart of NewConn. If the peer fails to
// authenticate, AcceptConn sends it the reason and returns an *UnauthenticatedError. Read
// requests with [Conn.WaitForRequest].
func AcceptConn(ctx context.Context, nc net.Conn, s Settings) (*Conn, error) {
	if _, byReference := nc.(ValueConn); byReference {
		return NewConn(ctx, nc, s)
	}

	c := NewPlainConn(nc, s)
	c.readers.admits = s.AdmitsReaders && s.Access != nil
	c.connections = s.Connections
	if c.connections == nil {
		c.connections = processConnections()
	}

	handshakes := &c.connections.handshakes
	entry := handshakes.enter(nc)
	err := c.establish(ctx, s.HandshakeTimeout, func(ctx context.Context) error {
		return c.accept(ctx, s.Access)
	})
	handshakes.leave(entry)
	if err != nil {
		return nil, err
	}

	c.awaitsFirst = true
	c.reader.onMessageStart = c.onRequestStart
	return c, nc.SetReadDeadline(time.Now().Add(firstRequestTimeout))
}

// accept performs the server side of the handshake and authenticates the peer.
func (c *Conn) accept(ctx context.Context, access *security.Access) error {
	if t, ok := c.nc.(interface{ HandshakeContext(context.Context) error }); ok { // TLS
		if err := t.HandshakeContext(ctx); err != nil {
			return err
		}
	}

	anonymous := security.IsAnonymous(c.nc)
	if anonymous && !c.readers.admits {
		return &UnauthenticatedError{Reason: errReader}
	}

	// Only schedulers offer a proof, since only they are reached through tunnels.
	c.requiresProof = !access.AdmitsAll()
	c.serverProof.offers = c.requiresProof && c.readers.admits

	var challenge []byte
	if anonymous || !access.Authenticated(c.nc) {
		challenge = access.Challenge()
	}

	if err := c.exchangeHandshakes(challenge); err != nil {
		return err
	}

	c.readers.readOnly = anonymous || c.readers.peerRequested
	if c.readers.readOnly && !c.readers.admits {
		return &UnauthenticatedError{Reason: errReader}
	}

	if challenge == nil {
		// The peer needs no token to be admitted. It is challenged anyway if it announced the
		// read-only token, or if it wants this server to prove the token in return.
		wantsServerProof := c.serverProof.offers && c.serverProof.peerRequested
		if !c.readers.readOnly && !wantsServerProof {
			return nil
		}

		challenge = access.Challenge()
		if err := c.SendValue(map[string]any{challengeField: challenge}); err != nil {
			return err
		}
	}

	return c.awaitProof(access, challenge)
}

// awaitProof reads the peer's response to a challenge and sends the verdict.
func (c *Conn) awaitProof(access *security.Access, challenge []byte) error {
	b, err := c.next()
	if err != nil {
		return &UnauthenticatedError{Reason: err}
	}
	defer c.reader.release()

	proof, isProof := parseProof(b)
	if !isProof {
		return c.rejectRequest(b)
	}

	confirmation, err := c.checkProof(access, challenge, proof)
	verdict := ""
	switch {
	case errors.Is(err, security.ErrOtherToken):
		verdict = "this program uses a different token"
	case errors.Is(err, errReader):
		verdict = errReader.Error()
	case err != nil:
		verdict = "the server cannot verify tokens; see its log for details"
	}

	if err != nil {
		err = &UnauthenticatedError{Reason: err}
	}

	sendErr := c.SendValue(map[string]any{verdictField: verdict, macField: confirmation})
	return errors.Join(err, sendErr)
}

// checkProof verifies a proof of the token or the read-only token, and returns the
// server's own proof. Older releases prove a read-only token without announcing it.
func (c *Conn) checkProof(
	access *security.Access, challenge []byte, proof security.Proof,
) (confirmation []byte, err error) {
	if !c.readers.readOnly {
		if err = access.CheckProof(challenge, proof); err == nil {
			return access.Confirm(challenge, proof), nil
		}
	}

	c.readers.readOnly = true
	if access, err = access.ForReaders(); err != nil {
		return nil, err
	}
	if challenge, err = security.BindChallenge(c.nc, challenge); err != nil {
		return nil, err
	}
	if err = access.CheckProof(challenge, proof); err != nil {
		return nil, err
	}

	if !c.readers.admits {
		return nil, errReader
	}
	return access.Confirm(challenge, proof), nil
}

// readerHandshake holds what a handshake establishes about the read-only token.
type readerHandshake struct {
	readOnly      bool // the client of this connection has only the read-only token
	admits        bool // this side is a server with Settings.AdmitsReaders
	peerRequested bool // the peer sent readOnlyField
	peerAdmits    bool // the peer sent admitsReadersField
}

var errReader = errors.New("the token is read-only, and only the scheduler accepts it")

// ReadOnly reports whether the connection was authenticated with the read-only token.
func (c *Conn) ReadOnly() bool { return c.readers.readOnly }

// proveReadOnly authenticates a client with the read-only token. It rejects servers that
// might not restrict the connection, since the token's holder relies on changing nothing.
func (c *Conn) proveReadOnly(access *security.Access) error {
	if !c.readers.peerAdmits {
		return &security.ReadOnlyError{
			Operation: "connecting to a worker, a nanny, a Dask scheduler or a scheduler of an older release",
		}
	}

	challenge := c.challenge
	if challenge == nil {
		var err error
		if challenge, err = c.readChallenge(); err != nil {
			return err
		}
	}

	challenge, err := security.BindChallenge(c.nc, challenge)
	if err != nil {
		return err
	}

	confirmed, err := c.prove(access, challenge)
	if err != nil {
		return err
	}
	if !confirmed {
		return &security.TokenError{
			Server:  c.nc.RemoteAddr().String(),
			Problem: "the server did not prove that it knows the token",
		}
	}
	return nil
}

// Message fields used for token authentication between a server and a gdask peer.
const (
	challengeField = "gdask-challenge" // server handshake

	// requiresProofField, in the server's handshake, indicates that unknown peers must
	// prove that they know the token. Python workers require the same if their scheduler
	// does.
	requiresProofField = "gdask-wants-token"
	randomField        = "gdask-random"  // proof
	macField           = "gdask-proof"   // proof, and the reply, where it authenticates the server
	verdictField       = "gdask-verdict" // reply; "" if the proof is valid

	// readOnlyField, in the client's handshake, announces a read-only token. A server whose
	// handshake has no challenge then sends one as its next message.
	readOnlyField      = "gdask-read-only"
	admitsReadersField = "gdask-admits-readers" // server handshake

	// wantsProofField, in the client's handshake, has the same effect on a server whose
	// handshake has offersProofField.
	wantsProofField  = "gdask-wants-proof"
	offersProofField = "gdask-offers-proof"
)

// provenServers holds the addresses of the local servers that have proved the token to this
// process. It is used only where the system cannot identify them.
var provenServers sync.Map

// needsServerProof reports whether a client can trust a server only if it proves the token.
// Such a client asks for a challenge, since the server may need none: behind an SSH tunnel,
// a scheduler on Linux sees a local process of the same user.
func (c *Conn) needsServerProof(access *security.Access) bool {
	return !peeruid.IdentifiesTCP() && !c.readers.readOnly && access.CheckServer(c.nc) != nil
}

// authenticate completes the client side of the handshake: it responds to any challenge,
// and checks that the server is not another local user's.
//
// If mayBeWorker is set, a server that the system cannot identify needs no proof, unless one
// at its address gave one before. Its address came from a verified scheduler, and workers of
// earlier releases, which include installed plugins, never challenge such a client.
func (c *Conn) authenticate(access *security.Access, mayBeWorker bool) (err error) {
	challenge := c.challenge
	address := c.nc.RemoteAddr().String()

	if challenge == nil && c.serverProof.requested && c.serverProof.peerOffers {
		if challenge, err = c.readChallenge(); err != nil {
			return err
		}
	}

	if challenge != nil {
		confirmed, err := c.prove(access, challenge)
		if confirmed && c.serverProof.requested {
			provenServers.Store(address, true)
		}
		if err != nil || confirmed {
			return err
		}
	}

	err = access.CheckServer(c.nc)
	other, ok := errors.AsType[*security.OtherUserError](err)
	unidentified := ok && other.UID == peeruid.Unknown
	if unidentified && mayBeWorker && c.serverProof.requested {
		if _, proven := provenServers.Load(address); !proven {
			return nil
		}
	}
	return err
}

// readChallenge reads a challenge that the server sends after its handshake.
func (c *Conn) readChallenge() ([]byte, error) {
	b, err := c.next()
	if err != nil {
		return nil, err
	}
	defer c.reader.release()

	challenge, _, _ := msgp.ReadBytesBytes(fieldOf(b, challengeField), nil) // prove rejects an invalid one
	return challenge, nil
}

// serverProofHandshake holds the handshake fields with which a client obtains a challenge
// from a server that would admit it without one.
type serverProofHandshake struct {
	requested, peerRequested bool // wantsProofField
	offers, peerOffers       bool // offersProofField
}

// prove responds to a server's challenge and waits for the verdict. The confirmed result
// reports whether the server proved that it also knows the token.
func (c *Conn) prove(access *security.Access, challenge []byte) (confirmed bool, err error) {
	proof, err := access.Prove(c.nc, challenge)
	if err != nil {
		return false, err
	}

	if err := c.SendValue(map[string]any{randomField: proof.Random, macField: proof.MAC}); err != nil {
		return false, err
	}

	b, err := c.next()
	if err != nil {
		return false, err
	}
	defer c.reader.release()

	verdict, _, err := msgp.ReadStringBytes(fieldOf(b, verdictField))
	if err != nil {
		return false, fmt.Errorf("wire: invalid response to token proof: %w", err)
	}
	if verdict != "" {
		return false, &security.TokenError{Server: c.nc.RemoteAddr().String(), Problem: verdict}
	}

	confirmation, _, err := msgp.ReadBytesBytes(fieldOf(b, macField), nil)
	return err == nil && access.IsConfirmed(challenge, proof, confirmation), nil
}

// parseProof extracts the proof from a peer's first message. Dask peers send a request instead.
func parseProof(b []byte) (p security.Proof, ok bool) {
	if msgp.NextType(b) != msgp.MapType {
		return p, false
	}

	var randomErr, macErr error
	p.Random, _, randomErr = msgp.ReadBytesBytes(fieldOf(b, randomField), nil)
	p.MAC, _, macErr = msgp.ReadBytesBytes(fieldOf(b, macField), nil)
	return p, randomErr == nil && macErr == nil
}

// UnauthenticatedError is returned on the server side when a peer fails to authenticate.
type UnauthenticatedError struct{ Reason error }

// Error implements error.
func (e *UnauthenticatedError) Error() string {
	message := fmt.Sprintf("peer is not a local process of the same user, has no cluster certificate, "+
		"and did not present a valid token: %v", e.Reason)
	return message + security.WhyOwnUserIsUnknown()
}

// Unwrap returns e.Reason.
func (e *UnauthenticatedError) Unwrap() error { return e.Reason }

// daskRefusal returns the message shown to users of rejected Dask clients and workers.
func daskRefusal() string {
	if !peeruid.IdentifiesTCP() {
		return "this gdask cluster requires its token or a certificate, even from your own programs, because its operating system " +
			"cannot identify local users; install the gdask Python package, then use gdask.Client or add `import gdask_token` " +
			"before creating the client (for nannies: --preload-nanny gdask_token); other users and other machines must also " +
			"set GDASK_TOKEN to the output of `gdask token`; to let anyone who can connect run code, as Dask does, configure " +
			"the cluster with allow-unauthenticated: true"
	}

	return "this gdask cluster only accepts local processes of the same user and clients with a certificate or its token; set " +
		"GDASK_TOKEN to the token that the cluster printed, and install the gdask Python package, which Dask needs to " +
		"send it (in Python: import gdask_token; for nannies: --preload-nanny gdask_token)" +
		security.WhyOwnUserIsUnknown()
}

// refusalError presents daskRefusal as a Python exception.
type refusalError struct{}

func (refusalError) Error() string  { return daskRefusal() }
func (refusalError) Pickle() []byte { return pickle.Error("PermissionError", daskRefusal()) }

var errNoProof = errors.New("it sent a request instead of a token proof, as Dask clients and workers do")

// rejectRequest rejects an unauthenticated peer's first request in a form that Dask
// displays to the user.
func (c *Conn) rejectRequest(b []byte) error {
	refused := &UnauthenticatedError{Reason: errNoProof}
	in, err := c.decoder.incoming(b)
	if err != nil || len(in.Msgs) == 0 {
		return refused
	}

	m := in.Msgs[0]

	// Dask's nanny does not display errors from this call, but it does display the error
	// of the worker that it starts next.
	if m.Op() == "register_nanny" {
		err = c.SendValue(map[string]any{"status": "OK", "nanny-plugins": map[string]any{}})
		return errors.Join(refused, err)
	}

	switch m.(type) {
	case *RegisterWorker:
		err = c.SendValue(&RegisterWorkerReply{Status: "error", Message: daskRefusal()})
	case *RegisterClient:
		err = c.SendBatch([]Msg{&StreamStart{Error: daskRefusal()}})
	default:
		if in.Reply {
			err = c.SendValue(FailureOf(refusalError{}))
		}
	}

	return errors.Join(refused, err)
}

// WaitForRequest calls receive, which should wait for the next request on an accepted
// connection. Until the request starts to arrive, the connection counts as idle and may
// be closed if there are too many idle connections; see [Connections].
func (c *Conn) WaitForRequest(receive func() (Incoming, error)) (Incoming, error) {
	if c.connections == nil {
		return receive()
	}

	c.waiting.Store(c.connections.idle.enter(c.nc))
	defer c.stopWaiting()
	return receive()
}

// onRequestStart is called when the first bytes of a message arrive. It lifts the idle
// limits, since reading a large value can take much longer than they allow.
func (c *Conn) onRequestStart() {
	c.stopWaiting()
	if c.awaitsFirst {
		c.awaitsFirst = false
		_ = c.nc.SetReadDeadline(time.Time{}) // the read reports a closed connection
	}
}

func (c *Conn) stopWaiting() {
	if entry := c.waiting.Swap(nil); entry != nil {
		c.connections.idle.leave(entry)
	}
}

// LogRefusal logs a connection that AcceptConn rejected. Warnings are rate limited so
// that unauthenticated peers cannot flood the log.
func LogRefusal(l hclog.Logger, access *security.Access, peer net.Addr, err error) {
	var refused *UnauthenticatedError
	if errors.As(err, &refused) && access != nil && access.ShouldReport() {
		l.Warn("connection rejected; suppressing further warnings for one minute", "peer", peer, "reason", refused)
		return
	}
	l.Debug("handshake failed", "peer", peer, "error", err)
}
