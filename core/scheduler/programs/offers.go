package programs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// Offer handles a program offer from a client on the given host.
func (p *Programs) Offer(ctx context.Context, host string, m *delivery.Offer) (*delivery.OfferReply, error) {
	if m.ManifestSize != 0 {
		reply, err := p.offerEnvironment(ctx, m)
		if err != nil {
			p.log.Warn("client environment rejected", "client", m.Client, "host", host, "environment", m.Program, "reason", err)
		}
		return reply, err
	}

	if len(m.Executables) == 0 {
		p.Refuse(m, nil)
		return &delivery.OfferReply{}, nil
	}

	needed, err := p.requiredPlatforms(ctx, m)
	if err != nil || (m.Leaving && len(needed) == 0) {
		return &delivery.OfferReply{}, err
	}

	var reply *delivery.OfferReply
	err = p.checkExecutables(m)
	if err == nil {
		reply, err = p.accept(ctx, m, needed)
	}
	if err != nil {
		p.log.Warn("client program rejected", "client", m.Client, "host", host, "program", m.Program, "reason", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if e := p.entries[m.Program]; e != nil {
		if err != nil {
			e.recordDecline(m.Client, err)
		} else {
			e.clientRequest = nil
		}
		p.changed.Notify()
	}

	return reply, err
}

// Refuse records that an offer brings no program. Workers that wait for it get the reason, if there is one.
func (p *Programs) Refuse(m *delivery.Offer, reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if e := p.entries[m.Program]; e != nil {
		e.recordDecline(m.Client, reason)
		p.changed.Notify()
	}
}

// requiredPlatforms returns the platforms on which tasks may need the program after its client
// disconnects. These are the platforms of the workers that run a different executable.
// With a journal, tasks can outlive those workers, so all of the program's platforms count.
func (p *Programs) requiredPlatforms(ctx context.Context, m *delivery.Offer) ([]string, error) {
	if !m.Leaving {
		return nil, nil
	}

	platforms, connected, err := p.cluster.WorkerPlatforms(ctx, m.Program)
	if err != nil || (connected > 0 && !p.canSaveAll(m)) {
		return platforms, err
	}

	for _, x := range m.Executables { // future workers could be on any platform
		platforms = append(platforms, x.OS+"/"+x.Arch)
	}
	return platforms, nil
}

// defaultMaxExecutable is the size limit of an executable without Programs.MaxSize, in bytes.
const defaultMaxExecutable = 1 << 30

// checkExecutables returns an error if the offer is invalid or too large, or if programs
// are disabled.
func (p *Programs) checkExecutables(m *delivery.Offer) error {
	if p.options.Senders == options.Nobody {
		return fmt.Errorf("scheduler %s does not accept programs (programs.senders: %s); "+
			"its workers run only their built-in functions", p.cluster.Address(), options.Nobody)
	}
	if !program.ValidID(m.Program) {
		return fmt.Errorf("invalid program ID %q", m.Program)
	}
	if len(m.Executables) > maxExecutables {
		return fmt.Errorf("program %.12s has %d executables, exceeding the limit of %d; list fewer in ClientOptions.Executables",
			m.Program, len(m.Executables), maxExecutables)
	}

	maxSize := cmp.Or(p.options.MaxSize, defaultMaxExecutable)
	for _, x := range m.Executables {
		switch {
		case !program.ValidID(x.ID) || x.Size <= 0 || !isLabel(x.OS) || !isLabel(x.Arch):
			return fmt.Errorf("program %.12s has an invalid executable: ID %q, size %d, platform %q",
				m.Program, x.ID, x.Size, x.OS+"/"+x.Arch)
		case !isLabel(x.Name):
			return fmt.Errorf("invalid program file name %.50q: must be at most %d bytes and contain only printable "+
				"characters; rename the file", x.Name, maxLabel)
		case x.Size > maxSize:
			return fmt.Errorf("program %s is %s, exceeding the limit of %s; increase programs.max-size on the scheduler, or "+
				"build with -ldflags='-s -w'",
				x.Name, units.FormatBytes(x.Size), units.FormatBytes(maxSize))
		}
	}

	return nil
}

// maxLabel is the maximum length of a file name on most systems, in bytes.
const maxLabel = 255

// isLabel reports whether s is short enough and safe to print in a terminal.
func isLabel(s string) bool {
	return len(s) <= maxLabel && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// accept adds a client's program and replies with the executables that are missing. The
// needed argument lists the platforms of workers that may need the program later.
func (p *Programs) accept(ctx context.Context, m *delivery.Offer, needed []string) (*delivery.OfferReply, error) {
	store, err := p.openStore()
	if err != nil {
		return nil, err
	}

	wanted := p.add(m, needed)
	reply := &delivery.OfferReply{}

	// A client that writes to the store applies the default limit, so with any other it must upload.
	if p.options.Store.Size == 0 {
		reply.Store = store.ID()
	}

	for _, x := range wanted {
		if !store.Has(x.ID) {
			reply.Missing = append(reply.Missing, x.ID)
		}
	}

	for _, x := range wanted {
		if slices.Contains(reply.Missing, x.ID) {
			reply.Ticket = p.allowUpload(x, reply.Ticket, false)
		} else {
			p.closeUpload(x.ID, nil)
			p.save(ctx, x.ID)
		}
	}
	return reply, nil
}

// add records an accepted program. It returns the executables for the needed platforms
// and for any waiting workers.
func (p *Programs) add(m *delivery.Offer, needed []string) (wanted []delivery.Executable) {
	p.mu.Lock()
	defer p.mu.Unlock()

	e := p.entryOf(m.Program)
	if e.since.IsZero() {
		e.since = time.Now()
		p.log.Info("program accepted", "program", m.Executables[0].Name, "id", m.Program, "client", m.Client)
	}

	for _, x := range m.Executables {
		if !slices.Contains(e.executables, x) && len(e.executables) < maxExecutables {
			e.executables = append(e.executables, x)
		}
	}

	e.clients = remember(e.clients, m.Client)
	p.cluster.Record(e.record())

	for _, platform := range slices.Concat(needed, slices.Collect(maps.Keys(e.waiting))) {
		if x, ok := choose(e.executables, platform); ok && !slices.Contains(wanted, x) {
			wanted = append(wanted, x)
		}
	}

	return wanted
}

// entryOf returns a program's entry, adding it if necessary. The caller must hold the lock.
func (p *Programs) entryOf(id string) *entry {
	e := p.entries[id]
	if e == nil {
		e = &entry{id: id, waiting: map[string]int{}}
		p.entries[id] = e
		p.evictOldest()
	}
	return e
}

// evictOldest evicts the oldest program if there are more than maxPrograms. Clients
// offer it again if it is needed.
func (p *Programs) evictOldest() {
	if len(p.entries) <= maxPrograms {
		return
	}

	var oldest *entry
	for _, e := range p.entries {
		if len(e.waiting) == 0 && !e.needed && !e.since.IsZero() && (oldest == nil || e.since.Before(oldest.since)) {
			oldest = e
		}
	}

	if oldest != nil {
		delete(p.entries, oldest.id)
		p.cluster.Record(record.Programs.Delete(oldest.id))
	}
}
