package batches

import (
	"context"
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// maxJSONStream limits a stream in JSON, which is encoded in memory.
const maxJSONStream = 16 << 20

// printStream prints stream i of a finished attempt. With --json, it completes o instead.
func (p *printer) printStream(ctx context.Context, i int, o *wire.CapturedOutput) error {
	n := min(len(o.Data), wire.KeptOutput)
	head, tail := o.Data[:n], o.Data[n:]
	tailOffset := max(o.Size, int64(len(o.Data))) - int64(len(tail))
	if err := p.add(i, 0, head); err != nil {
		return err
	}

	if p.json && p.spill != 0 && o.Size > maxJSONStream {
		p.screen.notef("task %d: its %s exceeds the limit of %s for --json, and was cut; print it without --json",
			p.index, streamNames[i], units.FormatBytes(maxJSONStream))
		p.incomplete = true
		return nil
	}

	err := p.addAfterSpill(ctx, i, wire.OutputChunk{Offset: tailOffset, Data: tail})
	if p.json {
		o.Data = p.streams[i].collected
	}
	return err
}

// addAfterSpill prints a chunk of stream i, after fetching the bytes that are missing before it.
func (p *printer) addAfterSpill(ctx context.Context, i int, chunk wire.OutputChunk) error {
	s := &p.streams[i]
	for p.spill != 0 && s.printed < chunk.Offset {
		garbage.AllowMinimum() // otherwise nearly every chunk causes a collection

		r := batch.SpillRequest{Batch: p.request.Batch, Index: p.index, Spill: p.spill, Stream: i, Offset: s.printed}
		data, err := p.session.Batches.ReadSpill(ctx, r)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			p.reportMissing(fmt.Sprintf("cannot read its %s: %v", streamNames[i], err))
			break
		}

		if err := p.add(i, s.printed, data); err != nil {
			return err
		}
	}

	return p.add(i, chunk.Offset, chunk.Data)
}

// lostOnlyOutput reports whether all commands of a batch succeeded, but some output was lost.
func lostOnlyOutput(r *resultJSON) bool {
	isOther := func(c *cause) bool { return c.Status != batch.OutputLost }
	return r.Failed > 0 && r.Cancelled == 0 && !slices.ContainsFunc(r.Failures, isOther)
}
