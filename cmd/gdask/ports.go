package main

import (
	"fmt"
	"strconv"
	"strings"
)

// portPair holds the ports of a worker and its nanny. Each is a number, a range, or empty.
type portPair struct{ worker, nanny string }

// portRange is an inclusive range of ports. The zero value is empty.
type portRange struct{ first, last int }

func (r portRange) size() int {
	if r.first == 0 {
		return 0
	}
	return r.last - r.first + 1
}

func (r portRange) String() string {
	switch r.first {
	case 0:
		return ""
	case r.last:
		return strconv.Itoa(r.first)
	}
	return fmt.Sprintf("%d:%d", r.first, r.last)
}

// assignPorts divides the --worker-port and --nanny-port ranges among n workers and their
// nannies.
func assignPorts(worker, nanny string, n int) ([]portPair, error) {
	workers, err := parsePorts("--worker-port", worker)
	if err != nil {
		return nil, err
	}

	nannies, err := parsePorts("--nanny-port", nanny)
	if err != nil {
		return nil, err
	}

	shared := workers.size() > 0 && workers == nannies
	overlap := workers.size() > 0 && nannies.size() > 0 && workers.first <= nannies.last && nannies.first <= workers.last
	if overlap && !shared {
		return nil, usagef("--worker-port %s and --nanny-port %s overlap; the ranges must be identical or disjoint",
			worker, nanny)
	}

	if shared {
		parts, err := splitRange("--worker-port and --nanny-port", workers, 2*n)
		if err != nil {
			return nil, err
		}
		return pairs(parts[:n], parts[n:]), nil
	}

	workerParts, err := splitRange("--worker-port", workers, n)
	if err != nil {
		return nil, err
	}

	nannyParts, err := splitRange("--nanny-port", nannies, n)
	if err != nil {
		return nil, err
	}
	return pairs(workerParts, nannyParts), nil
}

func pairs(workerParts, nannyParts []portRange) []portPair {
	out := make([]portPair, len(workerParts))
	for i := range workerParts {
		out[i] = portPair{worker: workerParts[i].String(), nanny: nannyParts[i].String()}
	}
	return out
}

// splitRange splits r into n parts of nearly equal size.
func splitRange(flag string, r portRange, n int) ([]portRange, error) {
	parts := make([]portRange, n)
	size := r.size()
	if size == 0 {
		return parts, nil
	}
	if size < n {
		return nil, usagef("%s has %d ports for %d listeners; use a range of at least %d, such as %d:%d",
			flag, size, n, n, r.first, r.first+n-1)
	}

	for i := range parts {
		parts[i] = portRange{first: r.first + i*size/n, last: r.first + (i+1)*size/n - 1}
	}
	return parts, nil
}

// parsePorts parses a port number or "first:last". "" and "0" let the system choose.
func parsePorts(flag, text string) (portRange, error) {
	if text == "" || text == "0" {
		return portRange{}, nil
	}

	firstText, lastText, isRange := strings.Cut(text, ":")
	if !isRange {
		lastText = firstText
	}

	first, firstErr := strconv.Atoi(firstText)
	last, lastErr := strconv.Atoi(lastText)
	if firstErr != nil || lastErr != nil || first < 1 || last > 65535 || first > last {
		return portRange{}, usagef("invalid %s %q: must be a port between 1 and 65535, or a range such as 8000:8100",
			flag, text)
	}
	return portRange{first: first, last: last}, nil
}
