package client

import (
	"errors"

	"github.com/gdask/gdask/sdk/wire"
)

// maxRejections limits the rejections that a client remembers, since a plugin may give each its own reason.
const maxRejections = 1000

// reportRejections calls [Settings].Rejected for the rejections that it has not had yet. It does not look up
// their futures, which the program may have released. The caller must not hold c.mu.
func (c *Client) reportRejections(msgs []wire.Msg) {
	for _, m := range msgs {
		erred, ok := m.(*wire.TaskErred)
		if !ok || len(erred.KnownErrors) == 0 || c.settings.Rejected == nil {
			continue
		}

		rejection, ok := errors.AsType[*wire.AdmissionError](taskError(erred))
		if !ok {
			continue
		}

		c.mu.Lock()
		isNew := !c.rejections[*rejection]
		if c.rejections == nil || len(c.rejections) >= maxRejections {
			c.rejections = map[wire.AdmissionError]bool{}
		}
		c.rejections[*rejection] = true
		c.mu.Unlock()

		if isNew {
			c.settings.Rejected(erred.Key, rejection)
		}
	}
}
