package batch

import (
	"fmt"
	"slices"
)

// findDependencies resolves the --after of b, which is nil for a new batch.
func (m *Machine) findDependencies(b *batch, references []string) (numbers []int64, err error) {
	found, err := m.findAll(references)
	if err != nil {
		return nil, fmt.Errorf("--after: %w", err)
	}

	for _, p := range found {
		if b != nil && m.follows(p, b, map[*batch]bool{}) {
			return nil, fmt.Errorf("--after %s: %s would wait for itself", p.reference(), b.title())
		}
		numbers = append(numbers, p.Number)
	}
	return numbers, nil
}

// follows reports whether b is first, or runs after it.
func (m *Machine) follows(b, first *batch, seen map[*batch]bool) bool {
	if b == nil || seen[b] {
		return false
	}

	seen[b] = true
	return b == first || slices.ContainsFunc(b.After, func(n int64) bool { return m.follows(m.batches[n], first, seen) })
}

// awaitDependencies makes batches wait for those of their --after that have not succeeded.
func (m *Machine) awaitDependencies(batches ...*batch) {
	var changed []*batch
	for _, b := range batches {
		for _, n := range b.After {
			// A missing dependency had succeeded, or it could not have been deleted.
			p := m.batches[n]
			if p != nil && !slices.Contains(b.Outdated, n) && !slices.Contains(b.awaits, p) {
				b.awaits = append(b.awaits, p)
				p.awaitedBy = append(p.awaitedBy, b)
				changed = append(changed, p)
			}
		}
	}

	// Only now is it known which have succeeded, since a batch without tasks may still wait.
	for _, b := range slices.Concat(changed, batches) {
		m.update(b)
	}
}

// reopenDependents handles new work for b. The batches after it wait again, unless they have started.
// replaced means that b has also lost results.
func (m *Machine) reopenDependents(b *batch, replaced bool) {
	for _, d := range m.sorted() {
		switch {
		case !slices.Contains(d.After, b.Number):
		case slices.Contains(d.Outdated, b.Number):
			if replaced && !d.InputsReplaced {
				d.InputsReplaced = true
				m.save(d)
			}
		case len(d.awaits) > 0:
			// A batch that was started over replaces its predecessor.
			d.awaits = slices.DeleteFunc(d.awaits, func(p *batch) bool { return p != m.batches[p.Number] })
			m.awaitDependencies(d)
		default:
			d.Outdated = append(slices.Clip(d.Outdated), b.Number)
			d.InputsReplaced = d.InputsReplaced || replaced
			m.save(d)
		}
	}
}

// changedDependencies returns the batches that got more work after b, or a step between them and b, had started.
func (m *Machine) changedDependencies(b *batch, seen map[*batch]bool) []int64 {
	if b == nil || seen[b] {
		return nil
	}
	seen[b] = true

	changed := b.Outdated
	for _, n := range b.After {
		if len(changed) == 0 && len(b.awaits) == 0 {
			changed = m.changedDependencies(m.batches[n], seen)
		}
	}
	return changed
}
