package comm

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/security"
)

// Set holds the transports available to a cluster component, keyed by scheme, along with
// the component's certificates and token. It is immutable, but can also look up plugin
// transports through a [Finder].
type Set struct {
	byScheme      map[string]Transport
	defaultScheme string
	schemes       []string
	access        *security.Access // nil before WithSecurity
	encryption    bool             // whether encryption is required

	finder Finder                      // may be nil
	found  *sync.Map                   // transports returned by finder, by scheme
	secure func(t Transport) Transport // applies the certificates to a transport; nil before WithSecurity
}

// SecureTransport is a transport that uses certificates.
type SecureTransport interface {
	Transport

	// WithTLS returns a copy of the transport that uses the given certificates. If t is
	// nil, addresses can still be resolved, but Listen and Dial return an error
	// explaining what to configure.
	WithTLS(t *security.TLS) Transport
}

// HeaderTransport is a transport whose connections start with an HTTP request.
type HeaderTransport interface {
	Transport

	// WithHeaders returns a copy of the transport that sends the given headers with each
	// request.
	WithHeaders(headers map[string]string) Transport
}

// securityReceiver is a transport that forwards the certificates to another process.
type securityReceiver interface {
	WithSecurity(o security.Options, role security.Role) Transport
}

// NewSet returns a set of the given transports. The first one provides the default
// scheme. It is an error for two transports to have the same scheme.
func NewSet(ts ...Transport) (*Set, error) {
	s := &Set{byScheme: make(map[string]Transport, len(ts))}
	for _, t := range ts {
		scheme := t.Scheme()
		if scheme == "" || SchemeName(scheme) != scheme {
			return nil, fmt.Errorf("transport %T has invalid scheme %q: must be a name without \"://\"", t, scheme)
		}
		if existing, ok := s.byScheme[scheme]; ok {
			return nil, fmt.Errorf("duplicate transports for scheme %q: %T and %T; remove one",
				scheme, existing, t)
		}

		if s.defaultScheme == "" {
			s.defaultScheme = scheme
		}

		s.byScheme[scheme] = t
		s.schemes = append(s.schemes, scheme)
	}

	sort.Strings(s.schemes)
	return s, nil
}

func withHeaders(t Transport, headers map[string]string) Transport {
	if h, ok := t.(HeaderTransport); ok && len(headers) > 0 {
		return h.WithHeaders(headers)
	}
	return t
}

// WithSecurity returns a copy of s configured for a cluster component with the given
// role. Transports that need no certificates are shared with s. If the options require
// encryption, the default scheme becomes tls, and Listen and Dial reject unencrypted
// protocols other than inproc and unix, which do not use the network.
func (s *Set) WithSecurity(o security.Options, role security.Role) (*Set, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}

	access := o.Access()
	if role != security.Client && access.ReadOnly() { // its servers would give readers full access
		return nil, &security.ReadOnlyError{Operation: "starting a " + string(role)}
	}

	certificates, err := o.TLS(role)
	if err != nil {
		return nil, err
	}

	withReaders, err := access.TLSForReaders(certificates, role)
	if err != nil {
		return nil, err
	}

	secure := func(t Transport) Transport {
		switch t := t.(type) {
		case *tlsTransport:
			return t.WithTLS(withReaders)
		case securityReceiver:
			return t.WithSecurity(o, role)
		case SecureTransport:
			return withHeaders(t.WithTLS(certificates), o.Headers)
		}
		return withHeaders(t, o.Headers)
	}

	secured := *s
	secured.access = access
	secured.secure = secure
	secured.found = new(sync.Map)
	secured.byScheme = make(map[string]Transport, len(s.byScheme))
	for scheme, t := range s.byScheme {
		secured.byScheme[scheme] = secure(t)
	}

	secured.encryption = o.RequireEncryption
	if _, ok := secured.byScheme["tls"]; ok && o.RequireEncryption {
		secured.defaultScheme = "tls"
	}

	return &secured, nil
}

// With returns a copy of s with additional transports, which replace any with the same
// scheme. The default scheme is unchanged.
func (s *Set) With(ts ...Transport) (*Set, error) {
	if len(ts) == 0 {
		return s, nil
	}

	added, err := NewSet(ts...)
	if err != nil {
		return nil, err
	}

	clone := *s
	clone.byScheme = maps.Clone(s.byScheme)
	for scheme, t := range added.byScheme {
		if s.secure != nil {
			t = s.secure(t)
		}
		clone.byScheme[scheme] = t
	}

	clone.schemes = slices.Sorted(maps.Keys(clone.byScheme))
	return &clone, nil
}

// Access returns the access policy for this set's servers and the credentials for
// connecting to other servers. It is nil before WithSecurity, in which case servers
// accept every peer.
func (s *Set) Access() *security.Access { return s.access }

// Schemes returns the set's schemes in alphabetical order, excluding plugin schemes.
func (s *Set) Schemes() []string { return append([]string(nil), s.schemes...) }

// Default returns the scheme used for addresses without one, or "" if the set is empty.
func (s *Set) Default() string { return s.defaultScheme }

// Lookup returns the transport for address, and the address without its scheme. For an
// unknown scheme, it returns an *AddressError that lists the known schemes and suggests
// the closest.
func (s *Set) Lookup(address string) (Transport, string, error) {
	scheme, rest := Split(address, s.defaultScheme)
	t, ok := s.byScheme[scheme]
	if ok {
		return t, rest, nil
	}

	t, err := s.find(scheme)
	if err == nil && t != nil {
		return t, rest, nil
	}

	if scheme == "http" || scheme == "https" {
		return nil, "", &AddressError{
			Address: address,
			Problem: "this is the URL of a web page, such as the dashboard",
			Fix:     "use the scheduler's address, such as " + exampleSchedulerAddress(rest),
		}
	}
	if err != nil {
		return nil, "", err
	}
	return nil, "", unknownScheme(address, scheme, s.knownSchemes())
}

// exampleSchedulerAddress returns an example scheduler address on the same host as a web page.
func exampleSchedulerAddress(page string) string {
	page, _, _ = strings.Cut(page, "/")
	host, _, _ := SplitHostPort(page, 0)
	return Join(DefaultScheme, exampleFor(host))
}

// Check returns an error if the address's protocol is unknown, or is unencrypted when
// encryption is required.
func (s *Set) Check(address string) error {
	t, _, err := s.Lookup(address)
	if err != nil {
		return err
	}
	return s.checkEncryption(t)
}

// checkEncryption returns an error if encryption is required and t does not report it
// through an Encrypted method.
func (s *Set) checkEncryption(t Transport) error {
	if !s.encryption || isLocal(t.Scheme()) || isEncrypted(t) {
		return nil
	}
	return &FatalError{field.Errorf("protocol %s is not encrypted, but %s requires encryption; use tls",
		t.Scheme(), field.Name("Security.RequireEncryption"))}
}

func isEncrypted(t Transport) bool {
	e, ok := t.(Encrypted)
	return ok && e.Encrypted()
}

// IsReadable reports whether connections to address are open to eavesdropping on the network.
func (s *Set) IsReadable(address string) bool {
	t, _, err := s.Lookup(address)
	return !IsLoopback(address) && (err != nil || !isEncrypted(t))
}

// Resolve returns the canonical form of an address, including its scheme.
func (s *Set) Resolve(ctx context.Context, address string) (string, error) {
	t, rest, err := s.Lookup(address)
	if err != nil {
		return "", err
	}
	if rest, err = t.Resolve(ctx, rest); err != nil {
		return "", err
	}
	return Join(t.Scheme(), rest), nil
}

// Host returns the host part of an address, which identifies peers on the same machine.
// It returns "" for an unknown scheme.
func (s *Set) Host(address string) string {
	t, rest, err := s.Lookup(address)
	if err != nil {
		return ""
	}
	return t.Host(rest)
}

// Listen listens on "scheme://address". If the protocol's addresses are not host:port,
// 127.0.0.1 with any port lets the protocol choose the address, since callers that use
// this default do not know the protocol's format.
func (s *Set) Listen(ctx context.Context, address string) (*Listener, error) {
	address, err := ReadAddress(address)
	if err != nil {
		return nil, err
	}

	t, rest, err := s.Lookup(address)
	if err != nil {
		return nil, err
	}
	if err := s.checkEncryption(t); err != nil {
		return nil, err
	}

	if strings.HasPrefix(rest, "127.0.0.1:") && hasOwnAddresses(t) {
		rest = ""
	}

	ln, err := t.Listen(ctx, rest)
	if err != nil {
		return nil, err
	}

	contact, err := t.Contact(ln.Addr())
	if err != nil {
		_ = ln.Close()
		return nil, fmt.Errorf("no contact address for %s: %w", Join(t.Scheme(), ln.Addr().String()), err)
	}

	if _, isTCP := t.(*tcp); isTCP {
		ln = listenLocal(ctx, ln, contact)
	}

	return &Listener{
		Listener: ln,
		listen:   Join(t.Scheme(), ln.Addr().String()),
		contact:  Join(t.Scheme(), contact),
	}, nil
}

// Listener is a net.Listener returned by [Set.Listen].
type Listener struct {
	net.Listener
	listen, contact string
}

// ListenAddress returns the bound address, such as "tcp://0.0.0.0:8786".
func (l *Listener) ListenAddress() string { return l.listen }

// ContactAddress returns the address that peers dial, such as "tcp://10.0.0.7:8786".
func (l *Listener) ContactAddress() string { return l.contact }
