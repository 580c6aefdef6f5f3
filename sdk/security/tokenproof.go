package security

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
)

// Proof demonstrates that a peer knows the token without revealing it. Both sides
// contribute a nonce, so a proof cannot be replayed on another connection.
type Proof struct {
	Random []byte // the prover's nonce
	MAC    []byte
}

// randomSize is the size of each side's nonce, in bytes.
const randomSize = 32

// NewChallenge returns a new server nonce.
func NewChallenge() []byte {
	b := make([]byte, randomSize)
	_, _ = rand.Read(b) // never fails
	return b
}

// Challenge returns a new nonce for this server. It creates the token file if necessary,
// since a peer of the same user is about to read it. Errors with the file are reported by
// CheckProof.
func (a *Access) Challenge() []byte {
	_, _ = a.options.ReadOrCreateToken()
	return NewChallenge()
}

func prove(token string, challenge, random []byte) Proof {
	return Proof{Random: random, MAC: authenticate(token, "gdask: connect to a server\n", challenge, random)}
}

// authenticate returns a MAC keyed by the token. Including purpose prevents the MAC from
// being reused in another context.
func authenticate(token, purpose string, challenge, random []byte) []byte {
	m := hmac.New(sha256.New, []byte(token))
	for _, part := range [][]byte{[]byte(purpose), challenge, random} {
		_, _ = m.Write(part) // never fails
	}
	return m.Sum(nil)
}

// Confirm returns a MAC that proves to an authenticated peer that this server also knows
// the token.
func (a *Access) Confirm(challenge []byte, p Proof) []byte {
	token, err := a.options.ReadToken()
	if err != nil {
		return nil // the file was just removed
	}
	return authenticate(token, confirmPurpose, challenge, p.Random)
}

// IsConfirmed reports whether a server that accepted a proof also knows the token.
func (a *Access) IsConfirmed(challenge []byte, p Proof, confirmation []byte) bool {
	token, err := a.options.ReadToken()
	if err != nil {
		return false
	}

	expected := authenticate(token, confirmPurpose, challenge, p.Random)
	return hmac.Equal(confirmation, expected)
}

const confirmPurpose = "gdask: accept a connection\n"

// Prove responds to a server's challenge. Any error is a *TokenError.
func (a *Access) Prove(server net.Conn, challenge []byte) (Proof, error) {
	refused := &TokenError{Server: server.RemoteAddr().String()}
	if a == nil {
		refused.Problem = "this program has no token"
		return Proof{}, refused
	}

	token, err := a.options.ReadToken()
	if err == nil {
		err = checkOwnToken(server, token)
	}
	if err != nil {
		refused.Problem = err.Error()
		return Proof{}, refused
	}

	if len(challenge) != randomSize {
		refused.Problem = fmt.Sprintf("challenge is %d bytes, expected %d; the server does not speak the gdask protocol",
			len(challenge), randomSize)
		return Proof{}, refused
	}
	return prove(token, challenge, NewChallenge()), nil
}

// checkOwnToken returns an error if another local user's server asks for the current
// user's personal token. That server could relay the proof to one of this user's
// clusters. The check also applies if the token was set explicitly, as it is in worker
// options and scheduler files.
func checkOwnToken(server net.Conn, token string) error {
	uid, err := peerUser(server)
	if err != nil || uid <= 0 || uid == os.Getuid() {
		return nil //nolint:nilerr // the server is remote
	}

	personal, err := Options{}.ReadToken()
	if err != nil || personal != token {
		return nil //nolint:nilerr // not the user's personal token
	}
	return fmt.Errorf("refusing to use your personal token with a server owned by UID %d", uid)
}

// CheckProof returns an error if the peer does not know this server's token.
func (a *Access) CheckProof(challenge []byte, p Proof) error {
	token, err := a.options.ReadOrCreateToken()
	if err != nil {
		return fmt.Errorf("failed to load the server's token: %w", err)
	}
	if len(p.Random) != randomSize || !hmac.Equal(p.MAC, prove(token, challenge, p.Random).MAC) {
		return ErrOtherToken
	}
	return nil
}

// ErrOtherToken is returned when a peer's proof was made with a different token than the
// server's.
var ErrOtherToken = errors.New("token mismatch")

// TokenError is returned when a client, worker or nanny cannot authenticate to a server.
// Retrying does not help.
type TokenError struct {
	Server  string // server address
	Problem string
}

// Error implements error.
func (e *TokenError) Error() string {
	return fmt.Sprintf("the server requires the cluster token: %s; set %s to the output of `gdask token`, "+
		"set %s to a copy of the scheduler user's ~/.config/gdask/token, "+
		"or configure the cluster with allow-unauthenticated: true to let anyone who can connect run code",
		e.Problem, TokenEnv, TokenFileEnv)
}
