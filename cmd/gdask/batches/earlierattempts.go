package batches

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	commandruntime "github.com/gdask/gdask/sdk/helper/command"
)

// maxClockSkew is how far the clock of a file server may be behind the scheduler's.
const maxClockSkew = time.Minute

// printEarlier prints the attempts before a task's latest on stderr. With --json, it returns them instead.
func (p *printer) printEarlier(ctx context.Context, latest *batch.Task) (all []outputJSON, err error) {
	if !p.withEarlier {
		return nil, nil
	}

	for position := 1; position <= latest.Earlier; position++ {
		r := batch.TasksRequest{Batch: p.request.Batch, From: latest.Index, To: latest.Index, Output: true, Earlier: position}
		page, err := p.session.Batches.Tasks(ctx, r)
		if err != nil || len(page.Tasks) == 0 {
			return all, err
		}

		t := &page.Tasks[0]
		for i, path := range t.Files {
			t.Files[i] = p.keptFile(path, t.Attempts, latest)
		}
		hasErrors := p.withOldErrors && t.Stderr.Size > 0
		if t.Files == [2]string{} && t.Stdout.Size == 0 && !hasErrors && t.OutputLost == "" {
			continue
		}

		if !p.json {
			p.screen.notef("%s, attempt %d: %s", taskName(t.Index, t.Fields), t.Attempts, t.Status)
		}

		// What is missing from an earlier attempt does not make the task's output incomplete.
		earlier := &printer{command: p.command, screen: p.screen, isEarlier: true, tagged: p.tagged, printedLogs: map[string]int{}}
		earlier.request.Batch = p.request.Batch
		earlier.index = t.Index
		earlier.spill = t.Spill
		earlier.tag = p.tag

		j, err := earlier.printAttempt(ctx, t)
		if err != nil {
			return all, err
		}
		all = append(all, j)
	}

	if len(all) > 0 && !p.json {
		where := strings.TrimRight(" "+strings.Join(slices.Compact(slices.Clone(latest.Files[:])), " "), " ")
		p.screen.notef("%s, latest attempt:%s", taskName(latest.Index, latest.Fields), where)
	}
	return all, nil
}

// keptFile returns where the file of an earlier attempt is now, or "" if it was empty or has been continued.
func (p *printer) keptFile(path string, attempt int, latest *batch.Task) string {
	if path == "" {
		return ""
	}

	kept := commandruntime.KeptOutputPath(path, attempt)
	if info, err := os.Stat(kept); err == nil && info.ModTime().After(p.submitted.Add(-maxClockSkew)) {
		return kept
	}
	if slices.Contains(latest.Files[:], path) {
		return ""
	}
	return path
}
