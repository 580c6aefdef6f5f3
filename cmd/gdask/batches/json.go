package batches

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/status"
)

// text is a string of any bytes. If it is not valid UTF-8, which encoding/json would alter,
// it is encoded as {"base64": "..."}.
type text string

// MarshalJSON implements json.Marshaler.
func (t text) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(t)) {
		return json.Marshal(string(t))
	}
	return json.Marshal(map[string][]byte{"base64": []byte(t)})
}

type batchJSON struct {
	status.Batch
	Command   text `json:"command"`
	Directory text `json:"directory"`
	Workers   text `json:"workers"`
	JobID     text `json:"job_id"`
}

func newBatchJSON(b *batch.Summary) batchJSON {
	j := batchJSON{
		Batch:     b.Batch,
		Command:   text(b.Command),
		Directory: text(b.TaskDirectory),
		Workers:   text(b.Options.Request.Description),
		JobID:     text(b.JobID),
	}
	j.State = stateOf(b)
	j.After = append([]string{}, j.After...) // never null
	return j
}

// changeJSON is the result of submit, retry and cancel.
type changeJSON struct {
	batchJSON
	Resumed bool `json:"resumed"`
	Changed int  `json:"changed"`
	Added   int  `json:"added"`
}

func newChangeJSON(r *batch.Submitted) changeJSON {
	return changeJSON{batchJSON: newBatchJSON(&r.Batch), Resumed: r.Resumed, Changed: r.Changed, Added: r.Added}
}

// resultJSON is a batch with the exit code of `gdask wait`, which is null until it is settled.
type resultJSON struct {
	batchJSON
	ExitCode *int     `json:"exit_code"`
	Failures []*cause `json:"failures,omitzero"`
}

type itemJSON struct {
	Index int    `json:"index"`
	Item  []text `json:"item"`
}

func newItemJSON(t *batch.Task) itemJSON {
	j := itemJSON{Index: t.Index, Item: make([]text, len(t.Fields))}
	for i, f := range t.Fields {
		j.Item[i] = text(f)
	}
	return j
}

type taskJSON struct {
	itemJSON
	State    string    `json:"state"`
	Attempts int       `json:"attempts"`
	Worker   text      `json:"worker"`
	Started  time.Time `json:"started,omitzero"`
	Seconds  float64   `json:"seconds"`
	ExitCode *int      `json:"exit_code"`
	Status   text      `json:"status"`
	Detail   text      `json:"detail"`

	Node       text  `json:"node"`
	Job        text  `json:"job"`
	PeakMemory int64 `json:"peak_memory"` // bytes; 0 if unknown, and an upper bound if small
	Warning    text  `json:"warning"`
}

func newTaskJSON(t *batch.Task) taskJSON {
	j := taskJSON{
		itemJSON: newItemJSON(t),
		State:    t.State,
		Attempts: t.Attempts,
		Worker:   text(t.Worker),
		Started:  t.Started,
		Seconds:  t.Duration.Seconds(),
		Status:   text(t.Status),
		Detail:   text(t.Detail),

		Node:       text(t.Host),
		Job:        text(t.Job),
		PeakMemory: t.PeakMemory,
		Warning:    text(t.Warning),
	}

	if t.State == batch.Done || t.State == batch.Failed || (t.State == batch.Dropped && t.Attempts > 0) {
		j.ExitCode = &t.ExitCode
	}
	return j
}

type outputJSON struct {
	taskJSON
	Stdout     text   `json:"stdout"`
	Stderr     text   `json:"stderr"`
	StdoutSize int64  `json:"stdout_size"` // more than the length of Stdout if it was cut
	StderrSize int64  `json:"stderr_size"`
	OutputLost string `json:"output_lost"`
	StderrFile text   `json:"stderr_file,omitempty"`

	EarlierAttempts []outputJSON `json:"earlier_attempts,omitempty"`
}

// array writes a JSON array with one element per line, without holding it in memory.
type array struct {
	w       io.Writer
	started bool
}

func (a *array) add(v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		return err
	}

	separator := ","
	if !a.started {
		separator = "["
		a.started = true
	}

	_, err = fmt.Fprintf(a.w, "%s%s\n", separator, encoded)
	return err
}

func (a *array) close() error {
	rest := "]\n"
	if !a.started {
		rest = "[]\n"
	}
	_, err := io.WriteString(a.w, rest)
	return err
}
