package engine

import (
	"bytes"

	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	"github.com/gdask/gdask/sdk/wire"
)

// opImports reports what the Python process has imported. See sdk/programhost/CONTRACT.md.
const opImports = "imports"

// reportImports handles opImports. The report is kept for later registrations.
func (w *Worker) reportImports(report wire.Opaque) {
	w.inbox.Do(func(s *taskState) {
		s.imports = &wire.LogEvent{
			Topic: wire.StringOpaque(gdaskcompat.ImportsTopic),
			Msg:   wire.Opaque{Raw: bytes.Clone(report.Raw)},
		}

		if stream := w.outgoingStream(); stream != nil && w.isGDaskScheduler() {
			stream.Send(s.imports)
		}
	})
}
