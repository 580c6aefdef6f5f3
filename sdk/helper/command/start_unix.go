//go:build unix

package command

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/processlimits"
	"github.com/gdask/gdask/sdk/internal/childexit"
)

// start starts the command.
func (p *running) start(c *Command) error {
	if len(c.Args) == 0 || c.Args[0] == "" {
		return errors.New("the command is empty; the first argument must name a program")
	}

	if c.Dir != "" { // first, so that it is not created as the parent of an output file
		if err := unix.Access(c.Dir+"/.", unix.X_OK); err != nil {
			return fmt.Errorf("directory %s: %w", c.Dir, err)
		}
	}

	files, err := p.openFiles(c)
	if err != nil {
		return err
	}

	path := c.Path
	args := c.Args

	if path == "" {
		if path, err = c.lookPath(); err != nil {
			return fmt.Errorf("%s: %w", c.Args[0], err)
		}
	}

	attributes := &syscall.ProcAttr{Dir: c.Dir, Env: c.Environment, Files: files, Sys: processAttributes()}

	// A session also holds the descendants that start their own groups. And it has no terminal,
	// so a prompt fails instead of stopping the command forever.
	attributes.Sys.Setsid = true
	p.pid, err = c.Limits.ForkExec(path, args, attributes)

	// A file that was just written is busy until every process forked meanwhile has called exec.
	for try := 0; errors.Is(err, unix.ETXTBSY) && try < 100; try++ {
		<-time.After(5 * time.Millisecond)
		p.pid, err = c.Limits.ForkExec(path, args, attributes)
	}

	if errors.Is(err, unix.ENOEXEC) && isText(c.resolve(path)) {
		p.pid, err = c.Limits.ForkExec("/bin/sh", append([]string{"sh", "--", path}, args[1:]...), attributes)
	}

	switch {
	case errors.Is(err, unix.ENOENT) && unix.Access(c.resolve(path), unix.F_OK) == nil:
		return fmt.Errorf("%s: its interpreter: %w; check its #! line, which must not end in CRLF", path, err)
	case errors.Is(err, unix.EINVAL) && strings.Contains(strings.Join(args, ""), "\x00"):
		return errors.New("an argument contains a NUL byte, which programs cannot receive")
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	}

	return p.watchExit()
}

// watchExit provides a file that is ready once the command has exited.
func (p *running) watchExit() error {
	fd, err := openPidfd(p.pid)
	if err == nil {
		p.files = append(p.files, fd)
		p.polled[exited] = unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
		return nil
	}

	if fd, err = p.pipe(exited); err != nil {
		_ = unix.Kill(-p.pid, unix.SIGKILL)
		_, _ = unix.Wait4(p.pid, nil, 0, nil)
		return err
	}

	go func() { // wait receives the byte before the pipe is closed
		childexit.WaitWithoutReaping(p.pid)
		_, _ = unix.Write(fd, []byte{0})
	}()
	return nil
}

// pipe creates the pipe for p.polled[i] and returns its write end. That end stays open here
// too, which saves a wakeup when the command closes it.
func (p *running) pipe(i int) (int, error) {
	var ends [2]int
	if err := newPipe(ends[:]); err != nil {
		return 0, fmt.Errorf("create pipe: %w", err)
	}
	p.files = append(p.files, ends[:]...)
	p.polled[i] = unix.PollFd{Fd: int32(ends[0]), Events: unix.POLLIN}
	return ends[1], nil
}

// openFiles returns the command's stdin, stdout and stderr.
func (p *running) openFiles(c *Command) ([]uintptr, error) {
	stdin := c.resolve(cmp.Or(c.Stdin, os.DevNull))
	in, err := p.open(stdin, unix.O_RDONLY, 0)
	if err == nil && c.Stdin != "" && unix.Access(stdin+"/.", unix.F_OK) == nil {
		err = unix.EISDIR
	}
	if err != nil {
		return nil, fmt.Errorf("stdin %s: %w", c.Stdin, err)
	}

	files := []uintptr{uintptr(in), 0, 0}
	for i, name := range []string{c.Stdout, c.Stderr} {
		var fd int
		switch path := c.resolve(name); {
		case name == "" || name == "/dev/stdout" || name == "/dev/stderr": // the command's, not the worker's
			fd, err = p.pipe(i)
			switch name {
			case "/dev/stdout":
				p.writers[i] = c.Out
			case "/dev/stderr":
				p.writers[i] = c.Err
			}
		case isSameFile(path, stdin):
			err = errors.New("is also stdin, and would be emptied before it is read")
		case i == 1 && p.polled[0].Fd < 0 && isSameFile(path, c.resolve(c.Stdout)):
			// Share the descriptor of stdout, since separate offsets would overwrite each other.
			fd = int(files[1])
			p.setStderrFile(path)
		default:
			fd, err = p.create(path, c)
			if i == 1 {
				p.setStderrFile(path)
			}
		}

		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", []string{"stdout", "stderr"}[i], name, err)
		}
		files[i+1] = uintptr(fd)
	}

	return files, nil
}

func (p *running) open(path string, flags int, mode uint32) (fd int, err error) {
	for {
		fd, err = unix.Open(path, flags|unix.O_CLOEXEC|unix.O_NOCTTY, mode)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}

	if err == nil {
		p.files = append(p.files, fd)
	}
	return fd, err
}

// create opens a file for output, and creates it and its directory if necessary.
func (p *running) create(path string, c *Command) (int, error) {
	if c.Attempt > 1 && !c.Append {
		if err := KeepOutput(path, c.Attempt-1); err != nil {
			return 0, err
		}
	}

	limits := c.Limits
	umask, hasUmask := limits[processlimits.Umask]
	mode := 0o666 &^ uint32(umask)
	needsMode := hasUmask && errors.Is(unix.Access(path, unix.F_OK), unix.ENOENT)

	flags := unix.O_WRONLY | unix.O_CREAT
	if !c.Append {
		flags |= unix.O_TRUNC
	}
	if c.Append || c.Script != "" { // as under Slurm, a script can add to its own log
		flags |= unix.O_APPEND
	}

	fd, err := p.open(path, flags, mode)
	if errors.Is(err, unix.ENOENT) {
		if err := createParents(path, limits); err != nil {
			return 0, err
		}
		fd, err = p.open(path, flags, mode)
	}

	if err == nil && needsMode {
		_ = unix.Fchmod(fd, mode) // undoes the worker's umask, on file systems that have modes
	}
	return fd, err
}

// createParents creates the missing directories of a file, with the command's umask.
func createParents(path string, limits processlimits.Limits) error {
	umask, hasUmask := limits[processlimits.Umask]
	mode := (os.ModePerm &^ os.FileMode(umask)) | 0o300 // as with mkdir -p

	for i := 1; i < len(path); i++ {
		dir := path[:i]
		if path[i] != '/' || unix.Access(dir, unix.F_OK) == nil {
			continue
		}

		if err := os.Mkdir(dir, mode); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
		if info, err := os.Stat(dir); err == nil && hasUmask {
			_ = os.Chmod(dir, info.Mode()|mode) // keeps an inherited setgid bit
		}
	}
	return nil
}

// isSameFile reports whether two paths name the same regular file.
func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil || !first.Mode().IsRegular() {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

// lookPath finds the program in the command's own PATH. The result is not cached: the
// search takes microseconds, and an earlier command may have installed another match.
func (c *Command) lookPath() (string, error) {
	name := c.Args[0]
	if strings.Contains(name, "/") {
		return name, nil
	}

	searchPath := defaultPath
	for _, variable := range c.Environment {
		if value, ok := strings.CutPrefix(variable, "PATH="); ok {
			searchPath = value
		}
	}

	problem := errNotInPath
	for dir := range strings.SplitSeq(searchPath, ":") {
		path := cmp.Or(dir, ".") + "/" + name
		var st unix.Stat_t
		if unix.Stat(c.resolve(path), &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
			continue
		}

		problem = unix.Access(c.resolve(path), unix.X_OK)
		if problem == nil {
			return path, nil
		}
	}

	return "", problem
}

// isText reports whether a file may be a script, rather than a program for another machine.
func isText(path string) bool {
	line, _, _ := strings.Cut(string(readPart(path, nil)), "\n")
	return !strings.Contains(line, "\x00")
}

// readPart returns the start of a regular file, or nil. Given an earlier state of that same file, it returns the
// end of what has been added since, because the rest is from other attempts.
func readPart(path string, earlier os.FileInfo) []byte {
	st, err := os.Stat(path)
	if err != nil || !st.Mode().IsRegular() {
		return nil
	}

	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()

	if st, err = f.Stat(); err != nil || (earlier != nil && !os.SameFile(st, earlier)) {
		return nil
	}

	part := make([]byte, tailSize)
	offset := int64(0)
	if earlier != nil {
		offset = max(earlier.Size(), st.Size()-tailSize)
	}

	n, _ := f.ReadAt(part, offset)
	return part[:n]
}

func (p *running) setStderrFile(path string) {
	p.stderrFile = path
	p.stderrInfo, _ = os.Stat(path) // without it, the file is not read
}

// stderrFileTail returns the end of the file that stderr was redirected to. A sandboxed command may
// have replaced it with a link to a file that it cannot read itself.
func (p *running) stderrFileTail() []byte {
	if p.stderrInfo == nil {
		return nil
	}
	return readPart(p.stderrFile, p.stderrInfo)
}

// stderrTail returns the end of the command's stderr, wherever that went.
func (p *running) stderrTail() []byte {
	if p.stderrFile != "" {
		return p.stderrFileTail()
	}
	return p.stderr
}
