//go:build amd64 || arm64

package programhost

import (
	"encoding/binary"
	"net"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/wire"
)

// The test creates the shared memory file as described in CONTRACT.md.
func TestContract_SharedMemoryExample(t *testing.T) {
	for _, e := range contractExample.FindAllStringSubmatch(contractPage(t), -1) {
		if e[1] != "SharedMemory" {
			continue
		}

		data := exampleBytes(t, e[2])
		if got, want := firstFrame(t, data), compactJSON(t, e[3]); got != want {
			t.Errorf("the bytes say\n%s\nand the page\n%s", got, want)
		}

		sender, receiver := connectedSockets(t)
		file := fileWith(t, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, 1), 2))
		if _, _, err := sender.WriteMsgUnix(data, unix.UnixRights(file), nil); err != nil {
			t.Fatal(err)
		}

		if err := unix.Close(file); err != nil {
			t.Fatal(err)
		}

		c := wire.NewPlainConn(receiver, wire.Settings{})
		c.ShareMemory()

		var m ToWorker
		if err := c.RecvValue(&m); err != nil {
			t.Fatal(err)
		}
		checkExampleArray(t, &m)
		return
	}

	t.Error("the page has no such example")
}

func connectedSockets(t *testing.T) (sender, receiver *net.UnixConn) {
	t.Helper()

	address := &net.UnixAddr{Net: "unix", Name: filepath.Join(t.TempDir(), "s")}
	l, err := net.ListenUnix("unix", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if sender, err = net.DialUnix("unix", nil, address); err != nil {
		t.Fatal(err)
	}
	if receiver, err = l.AcceptUnix(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = sender.Close(), receiver.Close() })
	return sender, receiver
}

func fileWith(t *testing.T, data []byte) int {
	t.Helper()

	file, err := unix.MemfdCreate("example", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err == nil {
		err = unix.Ftruncate(file, 64<<10)
	}
	if err == nil {
		_, err = unix.Pwrite(file, data, 0)
	}
	if err == nil {
		_, err = unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}
