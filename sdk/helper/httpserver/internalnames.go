package httpserver

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/publicsuffix"
)

// lookupTimeout limits the lookup of this machine's full host name. It is below the
// default timeout of a Prometheus scrape.
const lookupTimeout = 2 * time.Second

// internalNames recognizes the host names that monitoring systems use inside a cluster
// or a private network.
type internalNames struct {
	machine  string   // short host name
	services []string // configured host names
	search   []string // the resolver's search domains
	fullName func() string
}

func newInternalNames(hostname, resolvConf string, configured []string) *internalNames {
	n := &internalNames{
		services: configured,
		fullName: sync.OnceValue(func() string { return canonicalName(hostname) }),
	}
	n.machine, _, _ = strings.Cut(normal(hostname), ".")

	text, _ := os.ReadFile(resolvConf) // without the file there are no search domains
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 0 && (fields[0] == "search" || fields[0] == "domain") {
			for _, domain := range fields[1:] {
				n.search = append(n.search, normal(domain))
			}
		}
	}
	return n
}

// contains reports whether name, in canonical form, is internal.
func (n *internalNames) contains(name string) bool {
	if !isPublic(name) {
		return true // NAME, NAME.NAMESPACE.svc, anything in cluster.local, and most NAME.NAMESPACE
	}

	// Namespaces such as dev and prod are also top-level domains.
	first, rest, _ := strings.Cut(name, ".")
	if slices.Contains(n.services, first) && !strings.Contains(rest, ".") {
		return true
	}

	for _, domain := range n.search {
		// A pod's first search domain is NAMESPACE.svc.CLUSTER-DOMAIN.
		namespace, cluster, inPod := strings.Cut(domain, ".svc.")
		below := func(parent string) bool { return strings.HasSuffix(name, "."+parent) }
		inCluster := inPod && (below(namespace) || below("svc."+cluster) || below("pod."+cluster))
		if inCluster || name == n.machine+"."+domain {
			return true
		}
	}

	return name == n.fullName()
}

// isPublic reports whether name is in a domain where anyone may register names. The
// domains that RFC 2606 reserves for examples and tests stand for such domains.
func isPublic(name string) bool {
	suffix, icann := publicsuffix.PublicSuffix(name)
	reserved := slices.Contains([]string{"example", "invalid", "test"}, suffix)
	return (suffix != name && (icann || reserved)) || strings.Contains(suffix, ".")
}

// canonicalName returns what `hostname -f` prints, or "" if the lookup fails.
func canonicalName(hostname string) string {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	name, _ := net.DefaultResolver.LookupCNAME(ctx, hostname)
	return normal(name)
}
