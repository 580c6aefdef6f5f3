package store

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/wire"
)

// A quick check covers the last tasks of the last settled batches, within these totals. Of
// further bytes, it checks only that they exist.
const (
	quickBatches = 200
	quickTasks   = 20_000
	quickBytes   = 32 << 20
)

// A Check finds the tasks that are done, but whose output was damaged or removed.
type Check struct {
	Store    *Store
	Tasks    func(batch.TasksRequest) (batch.TasksPage, error)
	Lost     func([]batch.Loss)
	Thorough bool // read all output

	budget int64 // bytes left to read
}

// Run checks batches, and reports whether it found a loss.
func (c *Check) Run(batches []batch.Summary) (found bool) {
	batches = batches[max(len(batches)-quickBatches, 0):]
	for i := range batches {
		b := &batches[i]
		c.budget = quickBytes / int64(len(batches))
		isSuspect := !c.Thorough && b.Settled() && c.checkFrom(b, b.Tasks+b.Dropped-quickTasks/len(batches))
		if !isSuspect && !c.Thorough {
			continue
		}

		c.budget = math.MaxInt64
		foundMore := c.checkFrom(b, 1)
		found = found || isSuspect || foundMore
	}

	return found
}

func (c *Check) checkFrom(b *batch.Summary, index int) (found bool) {
	for {
		page, err := c.Tasks(batch.TasksRequest{Batch: strconv.FormatInt(b.Number, 10), From: index, Stored: true})
		if err != nil { // the batch was deleted
			return found
		}

		if losses := c.checkPage(b, page.Tasks); len(losses) > 0 {
			c.Lost(losses)
			found = true
		}

		if !page.More {
			return found
		}
		index = page.Next
	}
}

func (c *Check) checkPage(b *batch.Summary, tasks []batch.Task) (losses []batch.Loss) {
	f, openErr := c.Store.openOutput(b.Number)
	if openErr == nil {
		defer func() { _ = f.Close() }()
	}

	for i := range tasks {
		t := &tasks[i]
		err := openErr
		if err == nil {
			err = c.checkTask(f, b.Number, t)
		}

		// Other errors, such as a lack of file descriptors, may pass.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDamaged) || errors.Is(err, errDropped) {
			task := wire.BatchTask{Batch: b.Number, ID: b.ID, Index: t.Index}
			losses = append(losses, batch.Loss{Task: task, Offset: t.Offset, Reason: err.Error()})
		}
	}

	return losses
}

func (c *Check) checkTask(f *os.File, number int64, t *batch.Task) error {
	h, err := readHeader(f, t)
	if err != nil {
		return err
	}

	kept := int64(h.StdoutKept + h.StderrKept)
	if c.budget > 0 {
		c.budget -= kept
		_, _, err = readStreams(f, h, t.Offset)
	} else {
		err = checkSize(f, t.Offset+batch.OutputHeaderSize+kept)
	}
	if err != nil {
		return err
	}

	return c.Store.eachSpill(number, t.Spill, h, os.O_RDONLY, c.checkSpill)
}

func (c *Check) checkSpill(f *os.File, size int64) error {
	if c.budget <= 0 {
		return nil
	}

	chunk := make([]byte, storedChunkSize)
	for position := int64(0); position < size && c.budget > 0; position += storedChunkSize {
		if err := readChunk(f, chunk, position); err != nil {
			return err
		}
		c.budget -= storedChunkSize
	}
	return nil
}

// listOffline lists batches after a quick check, whose findings are not saved.
func (s *Store) listOffline(m *batch.Machine, batches []string) ([]batch.Summary, error) {
	check := Check{
		Store: s,
		Lost:  func(losses []batch.Loss) { m.LoseOutput(time.Now(), losses...) },
		Tasks: func(r batch.TasksRequest) (batch.TasksPage, error) {
			page, _, err := m.Tasks(nil, r)
			return page, err
		},
	}

	all, err := m.List(nil, batches)
	if foundLoss := check.Run(all); foundLoss {
		return m.List(nil, batches)
	}
	return all, err
}
