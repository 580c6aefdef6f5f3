package launch

import (
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/process"
)

// redacted returns a Spec that removes the configuration's secrets from the plugin's logs
// and output.
func (s Spec) redacted() Spec {
	r := s.redactor()
	if r.IsZero() {
		return s
	}

	s.Logger = redactingLogger{Logger: s.Logger, redactor: r}
	if printLines := s.Print; printLines != nil {
		s.Print = func(lines []string) { printLines(r.Lines(lines)) }
	}
	return s
}

// Redactor returns the redactor for the secrets in the plugin's configuration. Any text
// from the plugin must pass through it.
func (p *Process) Redactor() configjson.Redactor { return p.spec.redactor() }

func (s Spec) redactor() configjson.Redactor {
	return configjson.NewRedactor(append(slices.Clip(s.OtherConfigs), s.Config)...)
}

// Exit returns how the process exited. It is valid only after Exited is closed.
func (p *Process) Exit() process.Exit {
	exit := p.Process.Exit()
	exit.Stderr = p.Redactor().Lines(exit.Stderr)
	return exit
}

// LastLines returns the most recent lines of output, oldest first.
func (p *Process) LastLines() []string { return p.Redactor().Lines(p.Process.LastLines()) }

// redactingLogger overrides the methods that receive a plugin's output.
type redactingLogger struct {
	hclog.Logger
	redactor configjson.Redactor
}

func (l redactingLogger) Log(level hclog.Level, message string, pairs ...any) {
	pairs = slices.Clone(pairs)
	for i, v := range pairs {
		text := fmt.Sprint(v)
		if redacted := l.redactor.Text(text); redacted != text {
			pairs[i] = redacted
		}
	}
	l.Logger.Log(level, l.redactor.Text(message), pairs...)
}

func (l redactingLogger) Debug(message string, pairs ...any) { l.Log(hclog.Debug, message, pairs...) }
func (l redactingLogger) Error(message string, pairs ...any) { l.Log(hclog.Error, message, pairs...) }
