package batch

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// Expire forgets the batches that settled more than MaxAge ago. A batch stays for as long as
// another waits for it.
func (m *Machine) Expire(now time.Time) {
	for _, b := range slices.Backward(m.sorted()) {
		if b.settled && now.Sub(b.changed) >= MaxAge && len(b.awaitedBy) == 0 && b.unsynced == 0 && len(b.jobs) == 0 {
			m.forget(b)
		}
	}
}

// Delete forgets all of the given batches, or none.
func (m *Machine) Delete(numbers []int64) error {
	for _, n := range numbers {
		b := m.batches[n]
		if b == nil {
			continue
		}
		if err := b.checkFinished(); err != nil {
			return err
		}

		for _, d := range b.awaitedBy {
			if !slices.Contains(numbers, d.Number) {
				return fmt.Errorf("%s waits for %s (--after); delete both or neither", d.title(), b.title())
			}
		}
	}

	for _, n := range numbers {
		if b := m.batches[n]; b != nil {
			m.forget(b)
		}
	}
	return nil
}

// IsStopping reports whether a batch has finished, except that cancelled tasks are still exiting.
func (m *Machine) IsStopping(reference string) bool {
	b, err := m.find(reference)
	return err == nil && b.settled && len(b.active) > 0
}

func (b *batch) checkFinished() error {
	switch {
	case !b.settled || b.unsynced > 0:
		return fmt.Errorf("%s has not finished; wait for it, or run `gdask cancel %s` first", b.title(), b.reference())
	case len(b.active) > 0:
		return fmt.Errorf("the cancelled tasks of %s are still stopping; try again later", b.title())
	}
	return nil
}

func (m *Machine) forget(b *batch) {
	for _, p := range b.awaits {
		p.awaitedBy = slices.DeleteFunc(p.awaitedBy, func(d *batch) bool { return d == b })
	}

	delete(m.batches, b.Number)
	delete(m.byID, b.ID)
	delete(m.byName, b.Name)
	if m.unnamed[b.Fingerprint] == b {
		delete(m.unnamed, b.Fingerprint)
	}

	m.out.Expired = append(m.out.Expired, b.Number)
	m.out.Records = append(m.out.Records, record.Batches.Delete(strconv.FormatInt(b.Number, 10)))
	for i := range b.events {
		m.out.Records = append(m.out.Records, record.BatchEvents.Delete(eventKey(b.Number, i+1)))
	}
	m.releaseEnvironment(b.Environment)
}
