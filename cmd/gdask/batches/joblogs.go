package batches

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// The logs of job scripts stay where sbatch puts them. The command reads them itself, so that the scheduler stores no copy.

// followLogs prints what the current task has added to its logs since the last call.
func (p *printer) followLogs(ctx context.Context) error {
	r := batch.TasksRequest{Batch: p.request.Batch, From: p.index, To: p.index, Output: true}
	_, err := p.eachTask(ctx, r, func(t *batch.Task) error {
		if t.State != batch.Running {
			return nil
		}
		p.tag = tagOf(t)
		return p.printLogs(t)
	})
	return err
}

// printLogs prints the part of a task's files that has not been printed. If both streams have one file, it goes to stdout.
func (p *printer) printLogs(t *batch.Task) error {
	for i, path := range t.Files {
		if path == "" || (i == 1 && path == t.Files[0]) {
			continue
		}

		if first := p.printedLogs[path]; first != 0 {
			if first != t.Index && p.overwritesLogs && !p.exact {
				p.remedy = "add %a to the script's --output and --error, and run it again"
				p.reportMissing(fmt.Sprintf("it shares %s with task %d, so one has overwritten the other", path, first))
			}
			continue
		}

		err := p.printLog(i, path)
		if e, ok := errors.AsType[*os.PathError](err); ok && e.Path == path {
			p.noteUnreadableLog(t, err)
		} else if err != nil {
			return err
		}

		if t.State != batch.Running {
			p.printedLogs[path] = t.Index
		}
	}
	return nil
}

// noteUnreadableLog fails only a command whose purpose is the output, since scripts move and delete their own logs.
func (p *printer) noteUnreadableLog(t *batch.Task, err error) {
	switch {
	case t.State == batch.Running:
	case p.exact || t.State != batch.Done:
		p.screen.notef("task %d: cannot read its log here: %v", t.Index, err)
	default:
		p.remedy = "read the logs on a host that has them"
		p.reportMissing(fmt.Sprint("cannot read its log here: ", err))
	}
}

func (p *printer) printLog(i int, path string) error {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}

	s := &p.streams[i]
	if s.log != nil && (!os.SameFile(s.log, info) || info.Size() < s.printed) {
		p.resetStream(i)
	}
	s.log = info

	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	buffer := make([]byte, 64<<10)
	if p.isEarlier && !p.json {
		p.screen.notef("  its %s is in %s", streamNames[i], path)

		// The file of a command may be its product rather than a log.
		n, _ := f.ReadAt(buffer, 0)
		if info.Size() > wire.KeptOutput || bytes.IndexByte(buffer[:n], 0) >= 0 {
			return nil
		}
	}
	if p.json && info.Size() > maxJSONStream {
		p.reportMissing(fmt.Sprintf("its log %s exceeds the limit of %s for --json", path, units.FormatBytes(maxJSONStream)))
		p.remedy = "print it without --json"
		return nil
	}

	for s.printed < info.Size() {
		n, readErr := f.ReadAt(buffer, s.printed)
		if err := p.add(i, s.printed, buffer[:n]); err != nil || errors.Is(readErr, io.EOF) {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
	return nil
}
