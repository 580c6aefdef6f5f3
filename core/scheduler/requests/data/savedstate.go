package data

import (
	"context"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

// Saved is the data that clients stored in the scheduler, saved for the next scheduler.
// Later releases read it, so fields may be added but must never change meaning.
type Saved struct {
	Datasets []SavedDataset
	Metadata []SavedMetadata
}

// SavedDataset is a published dataset.
type SavedDataset struct {
	Name wire.Key
	Data wire.Opaque
	Keys []wire.Key
}

// SavedMetadata is a single value in the metadata tree.
type SavedMetadata struct {
	Path  []wire.Key
	Value wire.Opaque
}

// Save returns the data that clients have stored.
func (d *Data) Save() (s Saved) {
	for _, name := range d.Datasets() {
		d.published.mu.Lock()
		x := d.byName[name]
		d.published.mu.Unlock()
		s.Datasets = append(s.Datasets, SavedDataset{name, x.data, x.keys})
	}
	d.metadata.mu.Lock()
	defer d.metadata.mu.Unlock()
	d.root.save(nil, &s.Metadata)
	return s
}

// save appends all values under n, the node at path.
func (n *metadataNode) save(path []wire.Key, all *[]SavedMetadata) {
	if n.children == nil {
		*all = append(*all, SavedMetadata{slices.Clone(path), n.value})
		return
	}
	for _, k := range slices.Sorted(maps.Keys(n.children)) {
		n.children[k].save(append(path, k), all)
	}
	if len(n.children) == 0 && len(path) > 0 {
		const emptyMap = "\x80"
		*all = append(*all, SavedMetadata{slices.Clone(path), wire.Opaque{Raw: []byte(emptyMap)}})
	}
}

// Restore loads the data saved by the previous scheduler. The loop's tasks must be
// restored first.
func (d *Data) Restore(ctx context.Context, l *loop.Loop, s Saved) error {
	for _, x := range s.Datasets {
		if err := d.publish(l, x.Name, dataset{data: message.Encode(x.Data), keys: x.Keys}, true); err != nil {
			return err
		}
	}
	return l.Do(ctx, func() {
		for _, x := range s.Metadata {
			d.set(x.Path, x.Value)
			if _, isTask := l.Machine.State(x.Path[0]); isTask {
				l.Machine.ReportForgotten(x.Path[0])
			}
		}
	})
}
