//go:build !unix

package suite

import "errors"

func (p *process) spawn(bool) error {
	return errors.New("the suite requires process groups and Unix sockets; run it on a Unix system")
}

func (p *process) terminate()        {}
func (p *process) kill()             { _ = p.cmd.Process.Kill() }
func (p *process) groupAlive() bool  { return false }
func (p *process) signalled() string { return "" }
