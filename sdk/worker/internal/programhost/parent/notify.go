package parent

import (
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// Notify sends a one-way request to the program's existing hosts without blocking. It is
// delivered before the responses to any requests they make later.
func (p *Programs) Notify(program, op string, body wire.Opaque) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if prog := p.started[program]; prog != nil {
		for _, h := range prog.programHosts {
			h.control.send(&programhost.ToHost{Request: &programhost.Request{Op: op, Body: body}})
		}
	}
}
