package wire

import (
	"errors"

	"github.com/gdask/gdask/sdk/security"
)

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
			Operation: "connecting to a worker, a nanny or a Dask scheduler",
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
