package slurm

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

const (
	// followInterval is the polling interval for job output. Each job adds followShare to
	// it, to limit the load on the file system.
	followInterval = time.Second
	followShare    = 2 * time.Millisecond

	// outputGracePeriod is how long to keep reading a finished job's output, since writes to
	// shared file systems are delayed.
	outputGracePeriod = time.Minute

	// maxRead is the read buffer size for job output.
	maxRead = 1 << 20
)

// follower tails the output files of jobs. It starts when the first job is added.
type follower struct {
	out     io.Writer
	closing chan struct{}
	closed  chan struct{} // nil until started
	now     func() time.Time

	mu   sync.Mutex // guards closed and jobs
	jobs map[jobKey]*followedJob
}

// jobKey identifies a gdask job.
type jobKey struct{ pool, id string }

// followedJob tracks one job's output. ended is guarded by the follower's lock; the run
// goroutine owns the other fields.
type followedJob struct {
	file       string
	print      func(lines []string)
	offset     int64     // bytes printed so far
	finishedAt time.Time // when the job was seen to finish; zero until then
}

func newFollower(out io.Writer) *follower {
	return &follower{out: out, closing: make(chan struct{}), jobs: map[jobKey]*followedJob{}, now: time.Now}
}

// add starts following a job's output.
func (f *follower) add(pool string, j clustermanager.Job, file string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.closed == nil {
		f.closed = make(chan struct{})
		go f.run(f.closed)
	}
	f.jobs[jobKey{pool, j.ID}] = &followedJob{file: file, print: clustermanager.JobPrinter(f.out, j.Worker)}
}

// markFinished marks a job as finished, so that it is dropped after outputGracePeriod.
func (f *follower) markFinished(pool, id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if j := f.jobs[jobKey{pool, id}]; j != nil && j.finishedAt.IsZero() {
		j.finishedAt = f.now()
	}
}

func (f *follower) run(closed chan<- struct{}) {
	defer close(closed)

	for isClosing := false; !isClosing; {
		interval := followInterval + time.Duration(len(f.current()))*followShare
		timer := time.NewTimer(interval)
		select {
		case <-timer.C:
		case <-f.closing:
			isClosing = true
		}
		timer.Stop()

		for _, j := range f.current() {
			j.printNewLines()
		}
	}
}

// current returns the jobs that may still produce output, and drops the rest.
func (f *follower) current() []*followedJob {
	f.mu.Lock()
	defer f.mu.Unlock()

	jobs := make([]*followedJob, 0, len(f.jobs))
	for key, j := range f.jobs {
		if !j.finishedAt.IsZero() && f.now().Sub(j.finishedAt) > outputGracePeriod {
			delete(f.jobs, key)
			continue
		}
		jobs = append(jobs, j)
	}
	return jobs
}

// close prints any remaining output and waits for the follower to stop.
func (f *follower) close() {
	f.mu.Lock()
	closed := f.closed
	f.mu.Unlock()

	if closed != nil {
		close(f.closing)
		<-closed
	}
}

// printNewLines prints the complete lines that the job has written since the last call.
func (j *followedJob) printNewLines() {
	if info, err := os.Stat(j.file); err != nil || info.Size() <= j.offset {
		return // not started, or no new output
	}

	file, err := os.Open(j.file)
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()

	buffer := make([]byte, maxRead)
	for {
		n, err := file.ReadAt(buffer, j.offset)
		text := buffer[:n]
		if end := bytes.LastIndexByte(text, '\n'); end >= 0 {
			text = text[:end+1]
		} else if n < maxRead { // incomplete line
			return
		}
		j.offset += int64(len(text))

		var lines []string
		for line := range strings.Lines(string(text)) {
			if !isCancellationNotice(line) {
				lines = append(lines, strings.TrimRight(line, "\r\n"))
			}
		}

		if len(lines) > 0 {
			j.print(lines)
		}

		if errors.Is(err, io.EOF) {
			return
		}
	}
}

// isCancellationNotice reports whether line is Slurm's cancellation notice, which is noise
// because gdask cancels jobs routinely.
func isCancellationNotice(line string) bool {
	return strings.Contains(line, "error: *** ") && strings.Contains(line, " CANCELLED AT ")
}
