package engine

import (
	"context"

	"github.com/gdask/gdask/sdk/wire"
)

// opIdentifyCode asks the Python process for a hash of its code. See sdk/programhost/CONTRACT.md.
const opIdentifyCode = "identify-code"

// identifyPythonCode implements exec.Settings.PythonCode. It starts the process if necessary.
func (w *Worker) identifyPythonCode(ctx context.Context, program string, names []string) (string, error) {
	err := w.python.checkAllowed()
	if isPythonProgram(program) {
		err = w.python.admit(ctx, program)
	}
	if err != nil {
		return "", err
	}

	body, err := wire.OpaqueOf(map[string]any{"names": names})
	if err != nil {
		return "", err
	}

	reply, err := w.programs.Request(ctx, PythonHost, opIdentifyCode, body)
	return reply.Text(), err
}
