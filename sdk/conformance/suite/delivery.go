package suite

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	programs "github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// taskProgram is the executable in Program.TaskProgram. Workers download it from the
// suite's scheduler, as they do with the programs of users.
type taskProgram struct {
	delivery.Executable
	path string
}

// openTaskProgram identifies the executable at path.
func openTaskProgram(path string) (*taskProgram, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	p := &taskProgram{path: path, Executable: delivery.Executable{Name: "gdask-conformance"}}
	var errs [3]error
	p.ID, errs[0] = programs.Hash(f)
	p.Size, errs[1] = f.Seek(0, io.SeekEnd)
	p.OS, p.Arch, errs[2] = programs.Platform(f)
	return p, errors.Join(errs[:]...)
}

// offerProgram makes the task program available to the workers of s, and returns its ID.
func (e *env) offerProgram(s *scheduler) (id string, err error) {
	if e.progress.program == nil {
		p, err := openTaskProgram(e.program.TaskProgram)
		if err != nil {
			return "", fmt.Errorf("read the program with the suite's functions: %w", err)
		}
		e.progress.program = p
	}

	s.program.Store(e.progress.program)
	return e.progress.program.ID, nil
}

// workerOptions returns the options_json of a Start request. It names a program store
// that all cases share, so that the task program is downloaded once and does not remain
// in the user's cache.
func (e *env) workerOptions() ([]byte, error) {
	if e.progress.store == "" {
		dir, err := os.MkdirTemp("", "gdask-conformance")
		if err != nil {
			return nil, err
		}
		e.progress.store = dir
	}

	store := programs.StoreOptions{Directory: e.progress.store}
	if _, err := programs.OpenStore(store); err != nil { // for example, it is mounted with noexec
		store = programs.StoreOptions{}
	}
	return json.Marshal(worker.Options{Programs: store, Security: clusterSecurity()})
}

// deliver answers a program_find or program_read request.
func (s *scheduler) deliver(m wire.Msg) (any, error) {
	p := s.program.Load()
	if p == nil {
		return nil, errors.New("the conformance suite has not sent a task that needs a program")
	}

	s.programWanted.Store(true)
	if m.Op() == "program_find" {
		return &delivery.FindReply{Executable: p.Executable}, nil
	}

	fields, err := wire.MapOf(m)
	if err != nil {
		return nil, err
	}

	var read delivery.Read
	if err := wire.DecodeBody(fields, &read); err != nil {
		return nil, err
	}

	f, err := os.Open(p.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	piece, err := io.ReadAll(io.NewSectionReader(f, read.Offset, delivery.PieceSize))
	return &delivery.ReadReply{Data: delivery.Compress(piece)}, err
}
