package program

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"debug/pe"
	"errors"
	"io"
	"os"
)

// Executable is an open executable file whose contents hash to ID.
type Executable struct {
	ID   string
	Name string // original file name, for display

	// Path is the file's location when it was opened. Execute File instead, since the
	// path may have been replaced.
	Path string
	File *os.File // nil for the worker's own programs, which are started by path
	OS   string   // GOOS value; empty for scripts, which only need their interpreter
}

// Close closes the file.
func (e *Executable) Close() error {
	if e.File == nil {
		return nil
	}
	return e.File.Close()
}

// Platform returns an executable's target operating system and architecture, as GOOS and
// GOARCH values. Both are empty for a script that starts with "#!". ELF
// executables that do not identify a BSD system are treated as Linux executables.
func Platform(file io.ReaderAt) (system, arch string, err error) {
	magic := make([]byte, 4)
	if _, err := file.ReadAt(magic, 0); err != nil && !errors.Is(err, io.EOF) {
		return "", "", err
	}

	switch {
	case bytes.HasPrefix(magic, []byte("#!")):
		return "", "", nil
	case string(magic) == elf.ELFMAG:
		f, err := elf.NewFile(file)
		if err != nil {
			return "", "", err
		}
		return elfSystem(f.OSABI), elfArch(f), nil
	case bytes.HasPrefix(magic, []byte("MZ")):
		f, err := pe.NewFile(file)
		if err != nil {
			return "", "", err
		}
		return "windows", peArchs[f.Machine], nil
	}

	f, err := macho.NewFile(file)
	if err != nil {
		return "", "", errors.New("not an executable: expected a Linux, macOS or Windows binary, or a script with a #! line")
	}
	return "darwin", machoArchs[f.Cpu], nil
}

func elfSystem(abi elf.OSABI) string {
	switch abi {
	case elf.ELFOSABI_FREEBSD:
		return "freebsd"
	case elf.ELFOSABI_OPENBSD:
		return "openbsd"
	case elf.ELFOSABI_NETBSD:
		return "netbsd"
	}
	return "linux"
}

func elfArch(f *elf.File) string {
	little := f.Data == elf.ELFDATA2LSB
	switch f.Machine {
	case elf.EM_X86_64:
		return "amd64"
	case elf.EM_386:
		return "386"
	case elf.EM_AARCH64:
		return "arm64"
	case elf.EM_ARM:
		return "arm"
	case elf.EM_RISCV:
		return "riscv64"
	case elf.EM_S390:
		return "s390x"
	case elf.EM_LOONGARCH:
		return "loong64"
	case elf.EM_PPC64:
		if little {
			return "ppc64le"
		}
		return "ppc64"
	}

	return f.Machine.String()
}

var peArchs = map[uint16]string{
	pe.IMAGE_FILE_MACHINE_AMD64: "amd64",
	pe.IMAGE_FILE_MACHINE_I386:  "386",
	pe.IMAGE_FILE_MACHINE_ARM64: "arm64",
}

var machoArchs = map[macho.Cpu]string{macho.CpuAmd64: "amd64", macho.CpuArm64: "arm64"}
