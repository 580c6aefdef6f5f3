package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// identity holds what a cluster with a journal chose for itself and must choose again
// after a restart. It cannot be in the journal, which is found by the address. Later
// releases read this file, so fields may be added but must not change.
type identity struct {
	Version int    `json:"version"`
	Name    string `json:"name"`
	Address string `json:"address"`
}

// identityVersion is the format version of the identity file.
const identityVersion = 1

// hasJournal reports whether the cluster's state outlives its process.
func (o *LocalOptions) hasJournal() bool {
	return o.Scheduler.StateDirectory != "" && !o.Scheduler.DisableJournal
}

// chooseIdentity names the cluster, unless the user has. With a journal, it takes the name and the automatic port of
// the previous cluster in the state directory, and selects its journal. o has its defaults.
func (o *LocalOptions) chooseIdentity() error {
	givenName := o.Name
	o.Name = cmp.Or(givenName, randomID())

	listen := o.Scheduler.Listen[0]
	prefix, anyPort := strings.CutSuffix(listen, ":0")
	if !o.hasJournal() {
		return nil
	}

	var saved identity
	var path string
	var err error
	if o.Scheduler.JournalName == "" && (givenName == "" || anyPort) {
		saved, path, err = readIdentity(o.Scheduler.StateDirectory, givenName, listen)
		if err != nil {
			return err
		}
	}

	o.Scheduler.JournalOwner = statefile.Owner{Listen: listen, IsCluster: true, GivenName: givenName}
	q := options.JournalQuery(&o.Scheduler, cmp.Or(saved.Address, listen))
	previous, err := statefile.Choose(q)
	if err != nil {
		return err
	}
	previousAddress := saved.Address
	if withSchemeOf(listen, previous.Listen) == listen {
		previousAddress = withSchemeOf(listen, previous.Address)
	}

	name := cmp.Or(givenName, previous.ClusterName, saved.Name, o.Name)
	current := identity{Version: identityVersion, Name: name, Address: listen}
	if anyPort {
		if current.Address, err = o.chooseAddress(prefix, previousAddress, previous.Journal()); err != nil {
			return field.Errorf("cluster: %s: %w", field.Name("Scheduler.Listen"), err)
		}
	}

	if previous.IsNew() { // name it after the port that has now been chosen
		q = statefile.Query{Base: q.Base, Name: q.Name, Addresses: []string{current.Address}, IsRandom: true, NoGuess: true}
		previous, _ = statefile.Choose(q) // fails only for the default directory
	}

	o.Name = current.Name
	o.Scheduler.JournalOwner.ChoseJournal = o.Scheduler.JournalName == ""
	o.Scheduler.JournalName = previous.Name
	o.Scheduler.JournalOwner.ClusterName = current.Name
	o.Scheduler.Listen[0] = current.Address
	if path == "" || current == saved {
		return nil
	}

	if err := fsutil.WritePrivate(path, func(w io.Writer) error { return json.NewEncoder(w).Encode(current) }); err != nil {
		o.Logger.Warn("failed to save the cluster's name and port; to continue after a restart, set the port",
			"address", current.Address, "error", err)
	}

	return nil
}

// readIdentity returns the zero identity if its file does not exist.
func readIdentity(stateDirectory, givenName, listen string) (saved identity, path string, err error) {
	directory, err := statefile.Directory(stateDirectory)
	if err != nil {
		return saved, "", err
	}
	pathFor := func(listen string) string {
		return filepath.Join(directory, url.PathEscape(givenName+"@"+listen)+".cluster.json")
	}

	// A cluster stays the same when it starts or stops using TLS.
	path = pathFor(listen)
	if other := pathFor(statefile.ToggleTLS(listen)); !pathExists(path) && pathExists(other) {
		path = other
	}

	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &saved)
		saved.Address = withSchemeOf(listen, saved.Address)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return saved, "", field.Errorf("cluster: %s: read the cluster's name and port from %s: %w; "+
			"repair the file, or remove it and set the port that the cluster had",
			field.Name("Scheduler.StateDirectory"), path, err)
	}
	if saved.Version > identityVersion {
		return saved, "", field.Errorf("cluster: %s: %s has format version %d, but this release supports up to %d; "+
			"use the release that wrote it",
			field.Name("Scheduler.StateDirectory"), path, saved.Version, identityVersion)
	}
	return saved, path, nil
}

// withSchemeOf returns address with the protocol of listen, if one has tcp and the other tls.
func withSchemeOf(listen, address string) string {
	if other := statefile.ToggleTLS(address); comm.SchemeName(other) == comm.SchemeName(listen) {
		return other
	}
	return address
}

// chooseAddress returns the previous address if it has a journal or is free, and
// otherwise prefix with a free port.
func (o *LocalOptions) chooseAddress(prefix, previous, journalDirectory string) (string, error) {
	if previous != "" {
		if pathExists(journalDirectory) {
			return previous, nil
		}

		if _, err := tryPort(previous); err == nil {
			return previous, nil
		}
	}

	port, err := tryPort(prefix + ":0")
	return prefix + ":" + strconv.Itoa(port), err
}

// tryPort briefly listens on an address and returns the port, which the system then gives to nobody who asks for any port.
func tryPort(address string) (int, error) {
	scheme, hostPort := comm.Split(address, "")
	a, err := net.ResolveTCPAddr("tcp", hostPort)
	if err != nil {
		return 0, fmt.Errorf("listen on %q: %w", address, err)
	}

	l, err := net.ListenTCP("tcp", a)
	if err != nil {
		return 0, fmt.Errorf("listen on %q: %w", address, err)
	}
	if slices.Contains([]string{"", "tcp", "tls", "ws", "wss"}, scheme) { // a plugin's listener may lack SO_REUSEADDR
		leaveInTimeWait(l)
	}

	port := netip.MustParseAddrPort(l.Addr().String()).Port()
	return int(port), l.Close()
}

// reserveTimeout bounds a connection to this process. If a firewall drops it, the port is merely not reserved.
const reserveTimeout = time.Second

// leaveInTimeWait reserves a listener's port for about a minute, without a socket that someone must close.
// The side that closes a connection first stays in TIME_WAIT, which does not hinder Go's listeners.
func leaveInTimeWait(l *net.TCPListener) {
	dialed, err := net.DialTimeout("tcp", l.Addr().String(), reserveTimeout) //nolint:noctx // it has a timeout
	if err != nil {
		return
	}
	defer func() { _ = dialed.Close() }()

	_ = l.SetDeadline(time.Now().Add(reserveTimeout)) // fails only for a closed listener
	if accepted, err := l.Accept(); err == nil {
		_ = accepted.Close()
	}
}
