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

// sharePorts divides the --worker-port and --nanny-port ranges among n workers and their
// nannies.
func sharePorts(worker, nanny string, n int) ([]portPair, error) {
	w, err := parsePorts("--worker-port", worker)
	if err != nil {
		return nil, err
	}

	ny, err := parsePorts("--nanny-port", nanny)
	if err != nil {
		return nil, err
	}

	shared := w.size() > 0 && w == ny
	if !shared && w.size() > 0 && ny.size() > 0 && w.first <= ny.last && ny.first <= w.last {
		return nil, usagef("--worker-port %s and --nanny-port %s overlap; the ranges must be identical or disjoint",
			worker, nanny)
	}

	if shared {
		parts, err := splitRange("--worker-port and --nanny-port", w, 2*n)
		if err != nil {
			return nil, err
		}
		return pairs(parts[:n], parts[n:]), nil
	}

	ws, err := splitRange("--worker-port", w, n)
	if err != nil {
		return nil, err
	}

	nys, err := splitRange("--nanny-port", ny, n)
	if err != nil {
		return nil, err
	}
	return pairs(ws, nys), nil
}

func pairs(ws, nys []portRange) []portPair {
	out := make([]portPair, len(ws))
	for i := range ws {
		out[i] = portPair{ws[i].String(), nys[i].String()}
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
		parts[i] = portRange{r.first + i*size/n, r.first + (i+1)*size/n - 1}
	}
	return parts, nil
}

// parsePorts parses a port number or "first:last". "" and "0" let the system choose.
func parsePorts(flag, text string) (portRange, error) {
	if text == "" || text == "0" {
		return portRange{}, nil
	}

	a, b, isRange := strings.Cut(text, ":")
	if !isRange {
		b = a
	}

	first, err1 := strconv.Atoi(a)
	last, err2 := strconv.Atoi(b)
	if err1 != nil || err2 != nil || first < 1 || last > 65535 || first > last {
		return portRange{}, usagef("invalid %s %q: must be a port between 1 and 65535, or a range such as 8000:8100",
			flag, text)
	}
	return portRange{first, last}, nil
}
