package doctest_test

import (
	"context"
	"debug/elf"
	"encoding/binary"
	"os"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

func TestOtherMachines_ProgramPerPlatform(t *testing.T) {
	t.Chdir(t.TempDir())
	c, err := cluster.Local(t.Context(), cluster.LocalOptions{WorkerClass: worker.Threadpool})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	t.Setenv("GDASK_SCHEDULER_ADDRESS", c.SchedulerAddress())
	if err := connectWithOtherBuild(t.Context()); err == nil || !strings.Contains(err.Error(), "first-linux-arm64") {
		t.Errorf("without the file: %v", err)
	}

	writeExecutable(t, "first-linux-arm64", elf.EM_AARCH64)
	if err := connectWithOtherBuild(t.Context()); err != nil {
		t.Error(err)
	}
}

func connectWithOtherBuild(ctx context.Context) error {
	client, err := gdask.NewClient(ctx, gdask.ClientOptions{Executables: []string{"first-linux-arm64"}})
	if err != nil {
		return err
	}
	return client.Close()
}

// writeExecutable writes a bare ELF header, which is enough to identify the target architecture.
func writeExecutable(t *testing.T, path string, machine elf.Machine) {
	t.Helper()

	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(machine), Version: uint32(elf.EV_CURRENT), Ehsize: 64}
	copy(header.Ident[:], elf.ELFMAG)
	header.Ident[elf.EI_CLASS] = byte(elf.ELFCLASS64)
	header.Ident[elf.EI_DATA] = byte(elf.ELFDATA2LSB)
	header.Ident[elf.EI_VERSION] = byte(elf.EV_CURRENT)

	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()

	if err := binary.Write(f, binary.LittleEndian, &header); err != nil {
		t.Fatal(err)
	}
}
