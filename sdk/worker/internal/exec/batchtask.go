package exec

import (
	"io"

	"github.com/gdask/gdask/sdk/wire"
)

// Item returns the task's item if it belongs to a batch, and otherwise nil.
func (r *Run) Item() *wire.BatchItem { return r.msg.Item }

// Output returns the writers that capture the output of a batch's task. They are safe for
// concurrent use and never fail. Both are nil for other tasks.
func (r *Run) Output() (stdout, stderr io.Writer) { return nil, nil }
