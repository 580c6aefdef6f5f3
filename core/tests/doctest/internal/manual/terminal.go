//go:build unix

package manual

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Terminal runs blocks sequentially in a single shell, so that the effects of `cd` and
// `export` persist.
type Terminal struct {
	Dir string // the shell's working directory

	env        []string
	files      string // directory for block scripts and their output
	blocks     int
	silence    time.Duration
	shell      *group
	input      io.WriteCloser
	results    chan blockResult
	background []backgroundBlock // blocks running in other terminals
}

// blockResult is the status that the shell reports after each block.
type blockResult struct{ code, dir, failed string }

// prologue makes the shell exit at the first failing command and report that command.
const prologue = `set -e
exec 9>&1
typed_failed=
typed_answer() { printf '%s\0%s\0%s\0' "$1" "$PWD" "$typed_failed" >&9; typed_failed=; }
trap 'typed_failed="line $LINENO: $BASH_COMMAND"' ERR
trap 'typed_answer $?' EXIT
`

// Open starts a shell in dir. The files argument is an empty directory for scratch files.
// A command times out if it produces no output for the duration given by silence.
func Open(dir, files string, env []string, silence time.Duration) (*Terminal, error) {
	t := &Terminal{Dir: dir, env: env, files: files, silence: silence, results: make(chan blockResult, 2)}
	cmd := t.command("bash")
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	output, responses, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	cmd.Stdout = responses
	t.input = input
	t.shell, err = start(cmd, "TERM")
	_ = responses.Close()

	if err != nil {
		_ = output.Close()
		return nil, err
	}

	go func() {
		defer func() { _ = output.Close() }()
		defer close(t.results)

		for r := bufio.NewReader(output); ; {
			var parts [3]string
			for i := range parts {
				part, err := r.ReadString(0)
				if err != nil {
					return
				}
				parts[i] = strings.TrimSuffix(part, "\x00")
			}
			t.results <- blockResult{parts[0], parts[1], parts[2]}
		}
	}()

	_, err = io.WriteString(input, prologue)
	return t, err
}

func (t *Terminal) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...) //nolint:noctx // Close stops the process group
	cmd.Dir = t.Dir
	cmd.Env = t.env
	return cmd
}

// WriteFile writes a file relative to the shell's working directory.
func (t *Terminal) WriteFile(name, text string) error {
	path := filepath.Join(t.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	// A block with only a function replaces the one that has the same signature.
	if signature, _, _ := strings.Cut(text, "\n"); strings.HasPrefix(signature, "func ") {
		old, err := os.ReadFile(path)
		before, body, found := strings.Cut(string(old), signature)
		if !found {
			return errors.Join(fmt.Errorf("%s lacks %s", name, signature), err)
		}

		_, after, _ := strings.Cut(body, "\n}\n")
		text = before + text + after
	}
	return os.WriteFile(path, []byte(text), 0o644)
}

// Type runs a block, waits for it to finish, and checks its output.
func (t *Terminal) Type(b Block) error {
	block, output, err := t.write(b.Text)
	if err != nil {
		return err
	}

	line := fmt.Sprintf(". %s </dev/null >%s 2>&1; typed_answer 0\n", block, output)
	if b.Fails {
		line = fmt.Sprintf("set +e; . %s </dev/null >%s 2>&1; typed_answer $?; set -e\n", block, output)
	}

	if _, err := io.WriteString(t.input, line); err != nil {
		return fmt.Errorf("shell exited: %w", err)
	}

	a, err := t.await(output)
	switch {
	case err != nil:
	case b.Fails && a.code == "0":
		err = errors.New("command succeeded, but the page expects it to fail")
	case !b.Fails && a.code != "0":
		err = fmt.Errorf("exit code %s from %s", a.code, a.failed)
	}

	printed, readErr := read(output)
	if err = errors.Join(err, readErr); err == nil && b.Prints != nil {
		err = MatchOutput(*b.Prints, printed)
	}

	t.Dir = a.dir
	return explain(err, b, printed)
}

// explain adds the block and its output to err.
func explain(err error, b Block, printed string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\n--- commands:\n%s--- output:\n%s", err, b.Text, printed)
}

// write saves a block to a file and returns its path and a path for its output.
func (t *Terminal) write(text string) (block, output string, err error) {
	t.blocks++
	block = filepath.Join(t.files, strconv.Itoa(t.blocks))
	return block, block + ".out", os.WriteFile(block, []byte(text), 0o600)
}

// await returns the shell's next status, or an error if the command produces no output
// for too long.
func (t *Terminal) await(output string) (blockResult, error) {
	for size := int64(0); ; {
		select {
		case a := <-t.results:
			return a, nil
		case <-time.After(t.silence):
			info, err := os.Stat(output)
			if err != nil || info.Size() == size {
				return blockResult{}, errors.Join(fmt.Errorf("command timed out after %v without output", t.silence), err)
			}
			size = info.Size()
		}
	}
}

func read(file string) (string, error) {
	text, err := os.ReadFile(file)
	return string(text), err
}

// RunInBackground starts a block in a separate terminal, where it runs until Close is
// called. It returns once the expected output has appeared.
func (t *Terminal) RunInBackground(b Block) error {
	block, output, err := t.write(b.Text)
	if err != nil {
		return err
	}

	file, err := os.OpenFile(output, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()

	cmd := t.command("bash", "-e", block)
	cmd.Stdout = file
	cmd.Stderr = file

	g, err := start(cmd, "INT")
	if err != nil {
		return err
	}
	t.background = append(t.background, backgroundBlock{g, b, output})

	if b.Prints == nil {
		return nil
	}

	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()

	for deadline, before := time.Now().Add(t.silence), ""; ; <-ticker.C {
		last := g.hasExited() || time.Now().After(deadline) // check first, so that the final read sees all output
		printed, err := read(output)
		if printed != before { // the remaining output should follow shortly
			before = printed
			deadline = time.Now().Add(t.silence / 5)
		}
		if err == nil {
			err = MatchPrefix(*b.Prints, printed)
		}
		if err == nil || last {
			return explain(err, b, printed)
		}
	}
}

// backgroundBlock is a block running in a separate terminal.
type backgroundBlock struct {
	group  *group
	block  Block
	output string
}

// Close stops all commands that are still running, including those in other terminals. It
// returns the errors of any background commands that had failed.
func (t *Terminal) Close() error {
	var errs []error
	for _, o := range t.background {
		err := o.group.stop()
		printed, readErr := read(o.output)
		errs = append(errs, explain(errors.Join(err, readErr), o.block, printed))
	}

	_ = t.input.Close()                      // Bash 3.2 does not run its traps while it waits for input
	if err := t.shell.stop(); !isExit(err) { // Type already reported the command that made the shell exit
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func isExit(err error) bool {
	_, ok := errors.AsType[*exec.ExitError](err)
	return ok
}
