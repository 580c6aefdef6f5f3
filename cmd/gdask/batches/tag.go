package batches

import (
	"bytes"
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
)

const tagUsage = "start each line of output with the task's item and a tab"

func tagOf(t *batch.Task) string {
	return cmp.Or(strings.Join(t.Fields, " "), strconv.Itoa(t.Index)) + "\t"
}

// fetchTag finds the tag of the current task, which is still running.
func (p *printer) fetchTag(ctx context.Context) error {
	if !p.tagged || p.tag != "" {
		return nil
	}

	r := batch.TasksRequest{Batch: p.request.Batch, From: p.index, To: p.index}
	_, err := p.eachTask(ctx, r, func(t *batch.Task) error {
		p.tag = tagOf(t)
		return nil
	})
	return err
}

// writeTagged prints data from s, with the tag before each line.
func (p *printer) writeTagged(to *sink, s *stream, data []byte) error {
	var tagged []byte
	for line := range bytes.Lines(data) {
		if !s.midLine {
			tagged = append(tagged, p.tag...)
		}
		tagged = append(tagged, line...)
		s.midLine = line[len(line)-1] != '\n'

		if len(tagged) > 64<<10 { // a long tag multiplies the size of short lines
			if err := p.screen.write(to, tagged); err != nil {
				return err
			}
			tagged = tagged[:0]
		}
	}
	return p.screen.write(to, tagged)
}
