//go:build portable

package portable

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// valueSize is far above the size from which Linux uses shared memory.
const valueSize = 16 << 20

func content(seed int) []byte { return bytes.Repeat([]byte{byte(seed), 1, 2, 3}, valueSize/4) }

var (
	square   = gdask.Func[int]("square", func(x int) int { return x * x })
	large    = gdask.Func[[]byte]("large", content)
	checksum = gdask.Func[uint32]("checksum", crc32.ChecksumIEEE)
	pid      = gdask.Func[int]("pid", os.Getpid)
	linuxUse = gdask.Func[[]string]("linuxUse", func([]byte) ([]string, error) { return linuxFeatures() })
)

// linuxFeatures returns the Linux-only features that this process uses or could use.
func linuxFeatures() (found []string, err error) {
	if sharedmemory.CanShare() {
		found = append(found, "shared memory")
	}

	directory, err := os.Open("/dev/fd")
	if err != nil {
		return nil, err
	}
	defer func() { _ = directory.Close() }()

	files, err := directory.Readdirnames(0) // on macOS, os.ReadDir fails at the runtime's kqueue
	for _, file := range files {
		if target, _ := os.Readlink("/dev/fd/" + file); strings.Contains(target, "memfd:") {
			found = append(found, target)
		}

		var fd int
		_, _ = fmt.Sscan(file, &fd)

		for _, name := range []func(int) (unix.Sockaddr, error){unix.Getsockname, unix.Getpeername} {
			address, _ := name(fd) // fails unless fd is a socket
			if a, ok := address.(*unix.SockaddrUnix); ok && len(a.Name) > 1 && a.Name[0] == '@' {
				found = append(found, "abstract socket "+a.Name)
			}
		}
	}

	return found, err
}

// TestMain calls cluster.Main because workers and program hosts also run this test binary.
func TestMain(m *testing.M) {
	removeDirs := testdirs.Use()
	cluster.Main(func(context.Context) error {
		code := m.Run()
		removeDirs()
		os.Exit(code)
		return nil
	})
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func start(t *testing.T, o cluster.LocalOptions) (context.Context, *gdask.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)

	o.Threads = 1
	o.Plugins = plugins.Settings{Dirs: []string{filepath.Join(filepath.Dir(os.Getenv("GDASK_BIN")), "plugins")}}
	client := must(gdask.NewClient(ctx, o))(t)
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := client.WaitForWorkers(ctx, o.Workers); err != nil {
		t.Fatal(err)
	}
	return ctx, client
}

func TestCluster_TasksTransfersAndRestart(t *testing.T) {
	for name, o := range map[string]cluster.LocalOptions{
		"processes":    {Workers: 2},
		"unix sockets": {Workers: 2, Protocol: "unix"},
		"plugin class": {Workers: 2, WorkerClass: "mycustom"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, client := start(t, o)
			if got := must(gdask.Gather(ctx, square.Map(client, []int{1, 2, 3})))(t); fmt.Sprint(got) != "[1 4 9]" {
				t.Errorf("squares are %v", got)
			}

			var on []gdask.Options
			for address := range must(client.Admin().NThreads(ctx))(t) {
				on = append(on, gdask.Options{Workers: []string{address}, Impure: true})
			}

			value := large.With(on[0]).Submit(client, 7)
			if got := must(checksum.With(on[1]).Submit(client, value).Result(ctx))(t); got != crc32.ChecksumIEEE(content(7)) {
				t.Error("the value changed between the workers")
			}
			if !bytes.Equal(must(value.Result(ctx))(t), content(7)) {
				t.Error("the value changed on its way to the client")
			}

			before := map[int]bool{}
			for _, worker := range on {
				if found := must(linuxUse.With(worker).Submit(client, value).Result(ctx))(t); len(found) > 0 {
					t.Errorf("worker %v uses %q", worker.Workers, found)
				}
				before[must(pid.With(worker).Submit(client).Result(ctx))(t)] = true
			}

			if err := client.Admin().Restart(ctx, gdask.RestartOptions{}); err != nil {
				t.Fatal(err)
			}
			if after := must(pid.Submit(client).Result(ctx))(t); len(before) != 2 || before[after] {
				t.Errorf("tasks ran in the processes %v before the restart and in %d after it", before, after)
			}
		})
	}
}

func TestCluster_Spilling(t *testing.T) {
	o := cluster.LocalOptions{Workers: 1, MemoryLimit: "400MiB"}
	o.Worker.LocalDirectory = t.TempDir()
	ctx, client := start(t, o)
	seeds := make([]int, 2*(400<<20)/valueSize)
	for i := range seeds {
		seeds[i] = i
	}

	values := large.Map(client, seeds)
	if err := gdask.Wait(ctx, values...); err != nil {
		t.Fatal(err)
	}

	spilled := 0
	_ = filepath.WalkDir(o.Worker.LocalDirectory, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(filepath.Dir(path)) == "storage" {
			spilled++
		}
		return nil
	})

	if spilled < len(seeds)/3 {
		t.Errorf("%d of %d values are on disk, although they take twice the memory limit", spilled, len(seeds))
	}

	for i, got := range must(gdask.Gather(ctx, checksum.Map(client, values)))(t) {
		if got != crc32.ChecksumIEEE(content(i)) {
			t.Errorf("value %d changed", i)
		}
	}
}

func sendBuffer(t *testing.T, c net.Conn) (size int) {
	var err error
	if must(c.(*net.UnixConn).SyscallConn())(t).Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) }) != nil {
		t.Fatal("the connection is closed")
	}
	return must(size, err)(t)
}

func TestUnixSockets_LargerBuffers(t *testing.T) {
	listener := must(comm.Unix().Listen(t.Context(), ""))(t)
	defer func() { _ = listener.Close() }()

	dialed := must(comm.Unix().Dial(t.Context(), listener.Addr().String()))(t)
	accepted := must(listener.Accept())(t)

	plain := must(new(net.Dialer).DialContext(t.Context(), "unix", listener.Addr().String()))(t)
	a := sendBuffer(t, dialed)
	b := sendBuffer(t, accepted)
	usual := sendBuffer(t, plain)
	if min(a, b) <= usual {
		t.Errorf("the buffers have %d and %d bytes, and the default is %d", a, b, usual)
	}

	for _, c := range []net.Conn{dialed, accepted, plain} {
		_ = c.Close()
	}
}
