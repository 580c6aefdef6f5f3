package process

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"
)

// headLength is the number of bytes that ExecutableProblem reads. It is enough for any
// shebang line.
const headLength = 4 << 10

// ExecutableProblem returns a user-facing explanation of why a file cannot be executed,
// or "" if the file itself is fine. The operating system returns the same error for many
// causes, and reports a missing interpreter as a missing file. environ is the environment
// that the process would run with.
func ExecutableProblem(path string, environ []string) string {
	f, err := os.Open(path)
	if err != nil {
		return "" // the exec error already reports this
	}
	defer func() { _ = f.Close() }()

	head := make([]byte, headLength)
	n, err := io.ReadFull(f, head)
	head = head[:n]

	utf8Mark := []byte("\ufeff")
	switch {
	case err != nil && n == 0 && !errors.Is(err, io.EOF):
		return ""
	case n == 0:
		return "file is empty; rebuild it or copy it again"
	case bytes.HasPrefix(head, []byte("#!")):
		return scriptProblem(string(head), environ)
	case bytes.HasPrefix(head, append(utf8Mark, "#!"...)):
		return "file has a byte order mark before the #! line; save it as UTF-8 without a BOM"
	}

	if system, machine, ok := binaryPlatform(head); ok {
		return binaryProblem(f, system, machine)
	}
	if isText(head) {
		return "script has no #! line; start it with a line such as #!/usr/bin/env python3"
	}

	return fmt.Sprintf("not a valid executable for %s/%s or any other platform; rebuild it or copy it again",
		runtime.GOOS, runtime.GOARCH)
}

// isText reports whether head looks like the start of a UTF-8 file.
func isText(head []byte) bool {
	for len(head) > 0 && !utf8.FullRune(head[max(0, len(head)-utf8.UTFMax+1):]) {
		head = head[:len(head)-1] // head may end in the middle of a rune
	}
	return utf8.Valid(head) && bytes.IndexByte(head, 0) < 0
}

// scriptProblem explains why a script's interpreter cannot be run.
func scriptProblem(head string, environ []string) string {
	line, _, _ := strings.Cut(strings.TrimPrefix(head, "#!"), "\n")
	words := strings.Fields(line)
	if strings.HasSuffix(line, "\r") && len(words) > 0 {
		return fmt.Sprintf("script has Windows line endings, so its interpreter is read as %q; convert it to Unix line "+
			"endings (sed -i 's/\\r$//' FILE)",
			words[len(words)-1]+"\r")
	}

	if len(words) == 0 {
		return "#! line does not specify an interpreter; use a line such as #!/usr/bin/env python3"
	}

	st, err := os.Stat(words[0])
	if err != nil {
		return fmt.Sprintf("interpreter %s not found; install it or fix the #! line", words[0])
	}
	if !st.Mode().IsRegular() || st.Mode().Perm()&0o111 == 0 {
		return fmt.Sprintf("interpreter %s is not executable; fix the #! line", words[0])
	}

	if filepath.Base(words[0]) != "env" {
		return ""
	}

	program := slices.IndexFunc(words[1:], func(w string) bool {
		return !strings.HasPrefix(w, "-") && !strings.Contains(w, "=")
	})
	if program < 0 || onPath(words[1+program], environ) {
		return ""
	}

	return fmt.Sprintf("interpreter %s not found in PATH; install it or use its full path in the #! line",
		words[1+program])
}

// onPath reports whether name can be found in the PATH of environ.
func onPath(name string, environ []string) bool {
	path := ""
	for _, kv := range environ {
		if v, ok := strings.CutPrefix(kv, "PATH="); ok {
			path = v
		}
	}

	if path == "" || strings.Contains(name, "/") { // env uses a default PATH, or does not search at all
		return true
	}

	return slices.ContainsFunc(filepath.SplitList(path), func(dir string) bool {
		st, err := os.Stat(filepath.Join(dir, name))
		return err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o111 != 0
	})
}

// binaryProblem explains why a binary built for the given platform cannot run on this machine.
func binaryProblem(f io.ReaderAt, system, machine string) string {
	if system != runtime.GOOS || machine != runtime.GOARCH {
		return fmt.Sprintf("binary was built for %s/%s, but this machine is %s/%s; use a build for this platform (in Go: "+
			"GOOS=%[3]s GOARCH=%[4]s go build)",
			system, machine, runtime.GOOS, runtime.GOARCH)
	}

	program, err := elf.NewFile(f)
	if err != nil {
		return ""
	}

	for _, p := range program.Progs {
		if p.Type != elf.PT_INTERP {
			continue
		}

		loader, _ := io.ReadAll(io.LimitReader(p.Open(), headLength))
		name := string(bytes.TrimRight(loader, "\x00"))
		if _, err := os.Stat(name); err != nil {
			return fmt.Sprintf("dynamic loader %s not found; rebuild the binary on this system, or without the C library (in "+
				"Go: CGO_ENABLED=0 go build)", name)
		}
	}

	return ""
}

// binaryPlatform returns the platform that a binary was built for, as GOOS and GOARCH values.
func binaryPlatform(head []byte) (system, machine string, ok bool) {
	if s, m, ok := elfTarget(head); ok {
		return s, m, true
	}
	if bytes.HasPrefix(head, []byte("MZ")) {
		return "windows", peMachine(head), true
	}
	if len(head) < 8 {
		return "", "", false
	}

	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		switch magic := order.Uint32(head); magic {
		case macho.Magic32, macho.Magic64:
			return "darwin", nameOf(order.Uint32(head[4:]), machoMachines), true
		case macho.MagicFat:
			if order.Uint32(head[4:]) < 20 { // Java class files share this magic number but have a version here
				return "darwin", fatMachine(), true
			}
		}
	}

	return "", "", false
}

// fatMachine returns the architecture to report for a universal binary.
func fatMachine() string {
	if runtime.GOOS == "darwin" {
		return runtime.GOARCH
	}
	return "amd64 and arm64"
}

var (
	elfMachines = map[uint16]string{
		uint16(elf.EM_X86_64):    "amd64",
		uint16(elf.EM_AARCH64):   "arm64",
		uint16(elf.EM_386):       "386",
		uint16(elf.EM_ARM):       "arm",
		uint16(elf.EM_RISCV):     "riscv64",
		uint16(elf.EM_S390):      "s390x",
		uint16(elf.EM_LOONGARCH): "loong64",
		uint16(elf.EM_MIPS):      "mips",
	}
	elfSystems = map[byte]string{
		byte(elf.ELFOSABI_FREEBSD): "freebsd",
		byte(elf.ELFOSABI_NETBSD):  "netbsd",
		byte(elf.ELFOSABI_OPENBSD): "openbsd",
		byte(elf.ELFOSABI_SOLARIS): "solaris",
	}
	machoMachines = map[uint32]string{
		uint32(macho.CpuAmd64): "amd64",
		uint32(macho.CpuArm64): "arm64",
		uint32(macho.Cpu386):   "386",
		uint32(macho.CpuArm):   "arm",
	}

	// The keys are the IMAGE_FILE_MACHINE_* constants of debug/pe.
	peMachines = map[uint16]string{0x8664: "amd64", 0xaa64: "arm64", 0x14c: "386", 0x1c4: "arm"}
)

// nameOf returns the GOARCH name for a machine type, or a description with its number if
// it is unknown.
func nameOf[N comparable](number N, names map[N]string) string {
	if name, ok := names[number]; ok {
		return name
	}
	return fmt.Sprintf("unknown (machine type %v)", number)
}

func elfTarget(head []byte) (system, machine string, ok bool) {
	const machineAt = 18
	if !bytes.HasPrefix(head, []byte(elf.ELFMAG)) || len(head) < machineAt+2 {
		return "", "", false
	}

	var order binary.ByteOrder = binary.LittleEndian
	if head[elf.EI_DATA] == byte(elf.ELFDATA2MSB) {
		order = binary.BigEndian
	}

	number := order.Uint16(head[machineAt:])
	machine = nameOf(number, elfMachines)

	if elf.Machine(number) == elf.EM_PPC64 {
		machine = "ppc64"
		if order == binary.LittleEndian {
			machine = "ppc64le"
		}
	}

	system, known := elfSystems[head[elf.EI_OSABI]]
	if !known { // Linux shares the generic OS ABI value with other systems
		system = "linux"
		if runtime.GOOS != "darwin" {
			system = runtime.GOOS
		}
	}
	return system, machine, true
}

// peMachine returns the architecture of a Windows binary.
func peMachine(head []byte) string {
	const headerAt, machineAt = 0x3c, 4
	if len(head) < headerAt+4 {
		return "unknown"
	}

	at := int64(binary.LittleEndian.Uint32(head[headerAt:])) + machineAt
	if at+2 > int64(len(head)) {
		return "unknown"
	}
	return nameOf(binary.LittleEndian.Uint16(head[at:]), peMachines)
}

// refusedError is an exec failure with a message that explains the actual cause.
type refusedError struct {
	text string
	err  error // underlying system error
}

func (e *refusedError) Error() string { return e.text }
func (e *refusedError) Unwrap() error { return e.err }

// resourceErrors lists the exec errors that are unrelated to the file's contents.
var resourceErrors = []error{syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.E2BIG, syscall.ETXTBSY}

// RefusedError wraps an exec error, explaining what is wrong with the file if the file is
// the cause.
func RefusedError(path string, environ []string, err error) error {
	if slices.ContainsFunc(resourceErrors, func(lack error) bool { return errors.Is(err, lack) }) {
		return fmt.Errorf("execute %s: %w", path, err)
	}
	if problem := ExecutableProblem(path, environ); problem != "" {
		return &refusedError{text: fmt.Sprintf("cannot execute %s: %s", path, problem), err: err}
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("execute %s: %w; check whether the file system is mounted with noexec", path, err)
	}
	return fmt.Errorf("execute %s: %w", path, err)
}
