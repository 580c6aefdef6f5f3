package wire

import (
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
)

// awaitProof reads the peer's response to a challenge and sends the verdict.
func (c *Conn) awaitProof(access *security.Access, challenge []byte) error {
	b, err := c.next()
	if err != nil {
		return &UnauthenticatedError{Reason: err}
	}
	defer c.reader.release()

	proof, isProof := parseProof(b)
	if !isProof {
		err := c.rejectRequest(b, refusal{class: "PermissionError", text: daskRefusal()})
		return errors.Join(&UnauthenticatedError{Reason: errNoProof}, err)
	}

	confirmation, err := c.checkProof(access, challenge, proof)
	verdict := ""
	switch {
	case errors.Is(err, security.ErrOtherToken):
		verdict = "this program uses a different token"
	case err != nil:
		verdict = "the server cannot verify tokens; see its log for details"
	}

	if err != nil {
		err = &UnauthenticatedError{Reason: err}
	}

	sendErr := c.SendValue(map[string]any{verdictField: verdict, macField: confirmation})
	return errors.Join(err, sendErr)
}

// checkProof verifies a proof of the token that the peer has announced, and returns the server's own proof.
func (c *Conn) checkProof(
	access *security.Access, challenge []byte, proof security.Proof,
) (confirmation []byte, err error) {
	if c.readers.readOnly {
		if access, err = access.ForReaders(); err != nil {
			return nil, err
		}
		if challenge, err = security.BindChallenge(c.nc, challenge); err != nil {
			return nil, err
		}
	}

	if err = access.CheckProof(challenge, proof); err != nil {
		return nil, err
	}
	return access.Confirm(challenge, proof), nil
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
	// handshake has requiresProofField.
	wantsProofField = "gdask-wants-proof"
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
// If mayBeWorker is set, a Dask worker that the system cannot identify needs no proof, unless a server at its address gave
// one before. Its address came from a verified scheduler, and it can give none without gdask_token.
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
	if unidentified && mayBeWorker && !c.peer.GDask && c.serverProof.requested {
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
	peerOffers               bool // the peer is a gdask server that has a token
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
		"GDASK_TOKEN to the output of `gdask token`, and install the gdask Python package, which Dask needs to " +
		"send it (in Python: import gdask_token; for nannies: --preload-nanny gdask_token)" +
		security.WhyOwnUserIsUnknown()
}

var errNoProof = errors.New("it sent a request instead of a token proof, as Dask clients and workers do")

// rejectRequest answers a Python peer's first request with an error, in a form that Dask displays to the user.
func (c *Conn) rejectRequest(b []byte, reason refusal) error {
	in, err := c.decoder.incoming(b)
	if err != nil || len(in.Msgs) == 0 {
		return nil //nolint:nilerr // there is nothing to answer, and the peer is rejected anyway
	}

	m := in.Msgs[0]

	// Dask's nanny does not display errors from this call, but it does display the error
	// of the worker that it starts next.
	if m.Op() == "register_nanny" {
		return c.SendValue(map[string]any{"status": "OK", "nanny-plugins": map[string]any{}})
	}

	switch m.(type) {
	case *RegisterWorker:
		return c.SendValue(&RegisterWorkerReply{Status: "error", Message: reason.text})
	case *RegisterClient:
		return c.SendBatch([]Msg{&StreamStart{Error: reason.text}})
	}

	if in.Reply {
		return c.SendValue(FailureOf(reason))
	}
	return nil
}

// LogRefusal logs a connection that AcceptConn rejected. Warnings are rate limited so
// that unauthenticated peers cannot flood the log.
func LogRefusal(l hclog.Logger, access *security.Access, peer net.Addr, err error) {
	var reason error
	if refused, ok := errors.AsType[*UnauthenticatedError](err); ok {
		reason = refused
	} else if version, ok := errors.AsType[*VersionError](err); ok {
		reason = version
	}

	if reason != nil && access != nil && access.ShouldReport() {
		l.Warn("connection rejected; suppressing further warnings for one minute", "peer", peer, "reason", reason)
		return
	}
	l.Debug("handshake failed", "peer", peer, "error", err)
}
