package wire

import (
	"fmt"

	"github.com/gdask/gdask/sdk/helper/pickle"
)

// ProtocolVersion is the version of gdask's extensions to Dask's protocol. All of gdask's peers in a cluster have the same
// one, so none has to ask what another supports. Raise it, together with sdk/python/gdask/_protocol.py, in a release
// that changes what peers may expect of each other.
const ProtocolVersion = 2

// Handshake fields.
const (
	versionField = "gdask"

	// oldestVersionField has the same value. A peer of version 1 accepts any later version unless this field excludes it.
	oldestVersionField = "gdask-oldest"

	// sendsTasksField is the version of the Python package, whose client otherwise uses Dask's encodings. Version 1 sends true.
	sendsTasksField = "gdask-sends-tasks"
)

// VersionError reports that a peer has another [ProtocolVersion].
type VersionError struct {
	Theirs    int
	IsPackage bool // the peer is a client of the Python package
}

// Error implements error.
func (e *VersionError) Error() string {
	peer := "the peer"
	advice := "restart the peer with this release of gdask; rebuild it first if it is a Go program, or a plugin with its own engine"
	if e.IsPackage {
		peer = "the peer's gdask package"
		advice = "upgrade that Python package"
	}
	if e.Theirs > ProtocolVersion {
		advice = "upgrade gdask here, and rebuild this program or plugin if it is your own"
	}
	return fmt.Sprintf("%s has gdask protocol version %d, but this process has version %d; %s", peer, e.Theirs, ProtocolVersion, advice)
}

// checkPackageVersion returns an error if a handshake comes from a Python package with another version.
func checkPackageVersion(handshake []byte) *VersionError {
	if fieldOf(handshake, sendsTasksField) == nil {
		return nil
	}

	version := intField(handshake, sendsTasksField)
	if version == ProtocolVersion {
		return nil
	}
	return &VersionError{Theirs: version, IsPackage: true}
}

// refusePackage answers the first request of a Python package with another version. Dask's handshake cannot carry an error.
func (c *Conn) refusePackage() error {
	advice := "upgrade the package to the cluster's release"
	if c.packageError.Theirs > ProtocolVersion {
		advice = "upgrade the cluster, or install the package of its release"
	}
	text := fmt.Sprintf("this gdask package has protocol version %d, but the cluster has version %d; %s",
		c.packageError.Theirs, ProtocolVersion, advice)

	if request, err := c.next(); err == nil {
		defer c.reader.release()
		_ = c.rejectRequest(request, refusal{class: "ImportError", text: text}) // the caller logs the version either way
	}
	return c.packageError
}

// refusal is the reason for rejecting a Python peer, and the exception that it raises.
type refusal struct{ class, text string }

func (r refusal) Error() string  { return r.text }
func (r refusal) Pickle() []byte { return pickle.Error(r.class, r.text) }

// intField returns a field of a map, or 0 unless it is a number or true, which counts as 1.
func intField(b []byte, name string) int {
	f, _, err := readNumber(fieldOf(b, name))
	if err != nil {
		return 0
	}
	return int(f)
}
