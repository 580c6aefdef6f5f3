package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
)

// copyDrainTimeout is how long to wait for a copy to complete after the last write. A slow
// connection may still have megabytes buffered.
const copyDrainTimeout = 5 * time.Minute

// remotePath returns the path of a job's program on the session's host, copying the
// program there if necessary.
func (m *manager) remotePath(j *job, s *session, h *host) (string, error) {
	ctx := j.start
	if j.executable != "" {
		path, err := s.query(ctx, executableQuery(j.executable))
		if err == nil && path == "" {
			err = fmt.Errorf("executable %s not found; install gdask or this program at that path, or omit the executable "+
				"option to copy this program automatically", j.executable)
		}
		return path, err
	}

	platform, err := s.query(ctx, platformQuery)
	if err != nil {
		return "", err
	}

	source, err := sourceFor(j.pool.Command[0], platform, m.config.Builds)
	if err != nil {
		return "", err
	}

	select { // one job copies the program while the others wait
	case h.copying <- struct{}{}:
		defer func() { <-h.copying }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}

	path, err := s.query(ctx, programQuery(source.ID, source.Size))
	if err != nil || path != "" {
		return path, err
	}

	m.Change(func() { j.status.Reason = "copying this program to " + h.name })
	copyErr := m.copyProgram(ctx, h, source)

	path, err = s.query(ctx, programQuery(source.ID, source.Size))
	if path != "" {
		return path, err
	}

	err = errors.Join(copyErr, err)
	if err == nil {
		err = errors.New("host cannot execute files in ~/.cache/gdask/programs; copy this program to another directory on the " +
			"host and set the executable option")
	}

	return "", fmt.Errorf("copying this program: %w", err)
}

// sourceFor returns the build of a program for a platform in uname format, such as "Linux
// x86_64". builds lists this program's executables for other platforms.
func sourceFor(command, platform string, builds []string) (*program.Source, error) {
	id, err := program.Self()
	if self, selfErr := os.Executable(); selfErr != nil || self != command {
		id, err = program.ProvideFile(command)
	}
	if err != nil {
		return nil, err
	}

	system, machine, _ := strings.Cut(strings.ToLower(platform), " ")
	goArch := map[string]string{
		"x86_64":  "amd64",
		"amd64":   "amd64",
		"aarch64": "arm64",
		"arm64":   "arm64",
		"i386":    "386",
		"i686":    "386",
		"armv6l":  "arm",
		"armv7l":  "arm",
	}
	arch, ok := goArch[machine]
	if !ok {
		arch = machine // other architectures have the same name in Go
	}

	// Load the other builds one at a time, until one matches.
	for {
		sources, err := program.Sources(id)
		if err != nil {
			return nil, err
		}

		for _, s := range sources {
			if s.OS == "" || (s.OS == system && s.Arch == arch) {
				return s, nil
			}
		}

		if len(builds) == 0 {
			return nil, fmt.Errorf("host is %s/%s, but this program was built for %s/%s; build it with GOOS=%[1]s "+
				"GOARCH=%[2]s and add the file to the builds option",
				system, arch, sources[0].OS, sources[0].Arch)
		}

		if err := program.ProvideOtherBuild(builds[0]); err != nil {
			return nil, fmt.Errorf("builds option: %w", err)
		}
		builds = builds[1:]
	}
}

// copyProgram copies an executable to a host.
func (m *manager) copyProgram(ctx context.Context, h *host, source *program.Source) error {
	content, err := source.Open()
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()

	s, err := m.client.open(h.name, hclog.NewNullLogger(), nil)
	if err != nil {
		return err
	}
	defer s.close()

	stop := context.AfterFunc(ctx, s.process.Kill)
	defer stop()

	err = s.send(receiveProgram(source.ID, source.Size))
	if err == nil {
		_, err = io.CopyBuffer(deadlineWriter{s.input}, content, make([]byte, 256<<10))
	}
	_ = s.input.Close() // signal EOF

	ctx, cancel := context.WithTimeoutCause(ctx, copyDrainTimeout, fmt.Errorf("timed out after %v", copyDrainTimeout))
	defer cancel()

	if reply, replyErr := s.reply(ctx); reply == "" {
		err = errors.Join(replyErr, err)
	}
	return err
}

// deadlineWriter resets the write deadline before each write.
type deadlineWriter struct{ to *os.File }

// Write implements io.Writer.
func (w deadlineWriter) Write(b []byte) (int, error) {
	_ = w.to.SetWriteDeadline(time.Now().Add(writeTimeout))
	return w.to.Write(b)
}
