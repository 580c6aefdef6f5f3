// Package schedulerfile reads and writes the files that clients and workers use to find a
// scheduler. A scheduler file is JSON that contains the scheduler's identity, in a format
// that Dask clients also read, plus the token and certificates needed to connect. Anyone
// who can read the file can use the cluster.
//
// Users can tell a scheduler to write its file to a given path. Schedulers also publish
// their files in a private directory, where the same user's processes on the same machine
// can look them up by address.
package schedulerfile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/security"
)

// File holds the parts of a scheduler file that gdask uses.
type File struct {
	Address string `json:"address"`
	ID      string `json:"id"`
	Cluster string `json:"gdask_cluster"` // cluster name; empty for a standalone scheduler
	Path    string `json:"-"`             // file path, if given by the user or the environment

	// Origin is set only in published files.
	Origin Origin `json:"gdask_origin,omitzero"`

	// Security holds the credentials that clients and workers need to connect.
	Security security.Options `json:"security,omitzero"`
}

// ForClient returns the options that a client needs to connect. The scheduler's options
// take precedence over others, the user's general settings. If the file has no client
// certificate, the user's settings take precedence instead. A read-only token in others
// always does, so that a client that presents it never gets full access.
func (f *File) ForClient(others security.Options) security.Options {
	fromFile := f.Security.ForClients()
	if fromFile.Client == (security.Certificate{}) {
		return others.WithDefaults(fromFile)
	}

	if (others.Token != "" || others.TokenFile != "") && others.Access().ReadOnly() {
		fromFile.Token = ""
		fromFile.TokenFile = ""
	}
	return fromFile.WithDefaults(others)
}

// Unreachable annotates a connection error with the scheduler file that the address came
// from. If path is empty, it returns err unchanged.
func Unreachable(path string, err error) error {
	if path == "" || err == nil {
		return err
	}
	return fmt.Errorf("%w; the address comes from scheduler file %s, "+
		"which may have been left behind by a killed scheduler: restart the scheduler or remove the file", err, path)
}

// errIncomplete is returned for a file that may still be being written.
var errIncomplete = errors.New("invalid or incomplete scheduler file")

// maxMebibytes is the size limit of a scheduler file. Dask's may describe thousands of workers.
const maxMebibytes = 16

// Read reads a scheduler file.
func Read(path string) (*File, error) {
	b, err := fsutil.ReadSmall(path, maxMebibytes)
	if err != nil {
		return nil, err
	}

	f := new(File)
	if err := json.Unmarshal(b, f); err != nil || f.Address == "" {
		return nil, errIncomplete
	}

	f.Address, err = comm.ReadAddress(f.Address)
	return f, err
}

// pollInterval is how often Wait rereads an incomplete file.
const pollInterval = 50 * time.Millisecond

// Wait waits for a scheduler file to exist and be complete, then reads it.
func Wait(ctx context.Context, path string) (*File, error) {
	start := time.Now()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		f, err := Read(path)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errIncomplete) {
			return nil, fmt.Errorf("scheduler file: %w", err)
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("scheduler file %s has no address after %v (%w): %w; "+
				"was a scheduler started with --scheduler-file?",
				path, time.Since(start).Round(time.Millisecond), err, context.Cause(ctx))
		}
	}
}

// ErrReplaced is the cancellation cause of a context returned by [File.UntilReplaced].
var ErrReplaced = errors.New("scheduler file was replaced by another scheduler")

// UntilReplaced returns a context for connecting to the scheduler. The context is
// cancelled if another scheduler overwrites the file at Path, since a killed scheduler's
// file remains until the next one starts. Call stop once connected. If Path is empty, it
// returns ctx.
func (f *File) UntilReplaced(ctx context.Context) (_ context.Context, stop func()) {
	if f.Path == "" {
		return ctx, func() {}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)

		ticker := time.NewTicker(pollInterval)
		defer ticker.Stop()

		for {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}

			current, err := Read(f.Path)
			if err == nil && (current.Address != f.Address || current.ID != f.ID) {
				cancel(ErrReplaced)
				return
			}
		}
	}()

	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// Write atomically writes a scheduler file that only the current user can read. The
// identity argument is the scheduler's identity as JSON.
func Write(path string, identity []byte, s security.Options) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("scheduler file %s: %w", path, err)
		}
	}()

	content := map[string]json.RawMessage{}
	if err := json.Unmarshal(identity, &content); err != nil {
		return err
	}
	content["security"], err = json.Marshal(forPeers(s))
	if err != nil {
		return err
	}

	b, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return err
	}
	return fsutil.WriteAtomic(path, fsutil.WriteOptions{}, fsutil.Content(b))
}

// forPeers returns the options that clients and workers need to connect to a scheduler
// configured with o. It includes the token itself, if there is one, and omits the
// scheduler's certificate. Paths are made absolute because peers may have a different
// working directory.
func forPeers(o security.Options) security.Options {
	if token, err := o.ReadToken(); err == nil {
		o.Token = token
	}

	o.TokenFile = ""
	o.Scheduler = security.Certificate{}
	return o.WithAbsolutePaths()
}
