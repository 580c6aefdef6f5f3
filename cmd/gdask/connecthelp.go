package main

import (
	"os"
	"strings"
	"text/template"

	"golang.org/x/term"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/dashboard"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// connection holds the details that programs need to connect to a scheduler.
type connection struct {
	Address, Scheme string
	Token           string // token assignment plus a trailing space; empty if no token is needed
	HidesToken      bool   // Token has a placeholder
	IsRemote        bool   // other machines can connect
	Class           string // --worker-class flag plus a trailing space; empty for the default class
}

// SupportsDask reports whether Dask clients can connect. They need certificates for tls and
// wss, and do not support Unix sockets or plugins.
func (c connection) SupportsDask() bool { return c.Scheme == "tcp" || c.Scheme == "ws" }

// IsEncrypted reports whether clients need certificates.
func (c connection) IsEncrypted() bool { return c.Scheme == "tls" || c.Scheme == "wss" }

var connectTemplates = template.Must(template.New("").Parse(`
{{- define "python"}}  from gdask import Client; client = Client({{printf "%q" .Address}}){{end}}

{{- if and .SupportsDask .Token}}from a shell on any machine:

  {{.Token}}GDASK_SCHEDULER_ADDRESS={{.Address}} go run .
  {{.Token}}gdask worker {{.Class}}{{.Address}}  # adds a worker

or from Python (on other machines, set the same GDASK_TOKEN):

{{template "python" .}}

{{- else if .SupportsDask}}from a shell or from Python:

  GDASK_SCHEDULER_ADDRESS={{.Address}} go run .
{{template "python" .}}

{{- else if .IsEncrypted}}from a shell:

  GDASK_SCHEDULER_ADDRESS={{.Address}} go run .
  eval "$(gdask env {{.Address}})"  # exports the certificates for Python and other programs
{{- if .IsRemote}}

On another machine, run that gdask env command here through ssh, and evaluate its output there.
{{- end}}

{{- else if .Token}}from a shell on any machine that also has the {{.Scheme}} plugin:

  {{.Token}}GDASK_SCHEDULER_ADDRESS={{.Address}} go run .
  {{.Token}}gdask worker {{.Class}}{{.Address}}  # adds a worker

{{- else}}from a shell:

  GDASK_SCHEDULER_ADDRESS={{.Address}} go run .
{{- end}}
{{- if .HidesToken}}

Replace TOKEN with what this command prints here: gdask token {{.Address}}
{{- end}}
`))

// connectInstructions returns instructions for connecting to a scheduler that uses the given
// protocols. class is the worker class that additional workers should have, or "". They include the
// token only for a terminal, since other output tends to end up in the logs of jobs and pods.
func connectInstructions(protocols *comm.Set, address string, o security.Options, class string, isTerminal bool) string {
	c := connection{Address: address, IsRemote: !comm.IsLoopback(address)}
	if class != "" && class != worker.Subprocess && class != worker.Threadpool {
		c.Class = "--worker-class=" + class + " "
	}
	c.Scheme, _ = comm.Split(address, "")

	if o.Token != "" && scheduler.NeedsToken(protocols, o, address) {
		c.Token = security.TokenEnv + "=" + o.Token + " "
		if !isTerminal {
			c.Token = security.TokenEnv + "=TOKEN "
			c.HidesToken = true
		}
	}

	var text strings.Builder
	_ = connectTemplates.Execute(&text, c) // writes to a Builder cannot fail
	return text.String()
}

// printsToTerminal reports whether standard output is a terminal.
func (a *app) printsToTerminal() bool {
	f, ok := textutil.RawWriter(a.out).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// printableLink returns a dashboard link for standard output. Its access key, if it has one, is only for a terminal
// and for the Python program that has started this command. Otherwise, advice is a line that says how to get it.
func (a *app) printableLink(link string) (printable, advice string) {
	public := dashboard.WithoutLinkKey(link)
	if public == link || a.printsToTerminal() || a.getenv(process.LifelineEnv) != "" {
		return link, ""
	}
	return public, "To open the dashboard without the token, use the link that `gdask status` prints.\n"
}
