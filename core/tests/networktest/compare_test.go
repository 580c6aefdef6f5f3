//go:build network && linux

package networktest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testhosts"
)

// These tests are the benchmarks of make compare-network. They fail on a wrong result, but not on a missed target.
const compareTimeout = 25 * time.Minute

var checksumTask = gdask.Func[uint32]("checksum", crc32.ChecksumIEEE)

func TestCompare_DataJobs(t *testing.T) {
	onHosts(t, compareTimeout, func(c *testCluster) {
		c.addWorkerHosts("GDASK_TEST_HOSTS", 4)

		var hosts []map[string]any
		for _, h := range append([]*testhosts.Host{c.scheduler}, c.workers...) {
			hosts = append(hosts, map[string]any{"IP": h.IP, "PID": h.PID(), "Enter": h.Enter()})
		}
		text, err := json.Marshal(hosts)
		c.check(err)

		command := []string{python, sourceRoot + "/sdk/python/tests/bench/network.py", string(text)}
		command = append(command, strings.Fields(os.Getenv("GDASK_TEST_ARGUMENTS"))...)
		fmt.Print(c.network.Local.Output(c.ctx, command...))
	})
}

func TestCompare_Copies(t *testing.T) {
	const valueBytes, closureBytes = 10_000_000, 2_000_000

	onHosts(t, compareTimeout, func(c *testCluster) {
		c.addWorkerHosts("GDASK_TEST_COPY_HOSTS", 30)
		c.protocol = "tcp"
		c.startScheduler()
		for _, h := range c.workers {
			h.Start(gdaskBinary, "worker", "--scheduler-file", schedulerFile, "--host", h.IP, "--name", h.Name,
				"--worker-class=python", "--nthreads=1", "--memory-limit=1GB")
		}

		c.client = c.connect()
		c.check(c.client.WaitForWorkers(c.ctx, len(c.workers)))
		c.runCopies("warm_up", 0)

		fmt.Printf("Copies sent to %d hosts. The target applies to the host that sends most.\n\n", len(c.workers))
		fmt.Println("| What | By the client | By the scheduler | By the busiest worker | Target |")
		fmt.Println("| --- | --- | --- | --- | --- |")

		c.countCopies("Go program", 0, 5, func() { c.checkEverywhere([]byte{}, 0) })
		c.countCopies("Go broadcast", valueBytes, 5, func() { c.broadcast(valueBytes) })
		c.countCopies("Python broadcast", valueBytes, 5, func() { c.runCopies("broadcast", valueBytes) })
		c.countCopies("Widely used result", valueBytes, 5, func() { c.runCopies("result", valueBytes) })
		c.countCopies("Mapped closure, per worker", closureBytes*int64(len(c.workers)), 1, func() { c.runCopies("closure", closureBytes) })
	})
}

// addWorkerHosts adds hosts until there are as many as the environment variable says.
func (c *testCluster) addWorkerHosts(variable string, fallback int) {
	os.Setenv("GDASK_TOKEN", token)

	count, err := strconv.Atoi(cmp.Or(os.Getenv(variable), strconv.Itoa(fallback)))
	c.check(err)
	if count < len(c.workers) || count > 250 {
		c.Fatalf("cannot use %d hosts; choose from %d to 250", count, len(c.workers))
	}

	for i := len(c.workers); i < count; i++ {
		c.workers = append(c.workers, c.network.AddHost(fmt.Sprint("w", i)))
	}
}

// countCopies prints what the hosts send during an action, in multiples of size. If that is 0,
// the unit is what the client uploads, since programs travel compressed.
func (c *testCluster) countCopies(what string, size int64, limit float64, action func()) {
	const overhead = 1.1 // packet headers, acknowledgments and heartbeats

	hosts := append([]*testhosts.Host{c.network.Local, c.scheduler}, c.workers...)
	before := make([]int64, len(hosts))
	for i, h := range hosts {
		before[i] = h.BytesSent()
	}

	action()

	size = cmp.Or(size, c.network.Local.BytesSent()-before[0])
	copies := make([]float64, len(hosts))
	for i, h := range hosts {
		copies[i] = float64(h.BytesSent()-before[i]) / float64(size)
	}

	verdict := "met"
	if slices.Max(copies) > limit*overhead {
		verdict = "MISSED"
	}
	fmt.Printf("| %s | %.1f | %.1f | %.1f | %g: %s |\n", what, copies[0], copies[1], slices.Max(copies[2:]), limit, verdict)
}

func (c *testCluster) runCopies(function string, size int) {
	c.network.Local.Output(c.ctx, "env", "PYTHONPATH="+sourceRoot+"/sdk/python",
		python, sourceRoot+"/core/tests/networktest/testdata/copies.py", function, strconv.Itoa(size))
}

func (c *testCluster) broadcast(size int) {
	data := make([]byte, size)
	rand.Read(data)

	futures, err := gdask.Scatter(c.ctx, c.client, [][]byte{data}, gdask.ScatterOptions{Broadcast: true})
	c.check(err)
	c.checkEverywhere(futures[0], crc32.ChecksumIEEE(data))
}

// checkEverywhere has a task of this program compute the input's checksum on every worker.
func (c *testCluster) checkEverywhere(input any, want uint32) {
	var futures []*gdask.Future[uint32]
	for _, h := range c.workers {
		futures = append(futures, checksumTask.With(on(h.Name)).Submit(c.client, input))
	}

	checksums, err := gdask.Gather(c.ctx, futures)
	c.check(err)
	for i, got := range checksums {
		if got != want {
			c.Errorf("%s computed the checksum %d, want %d", c.workers[i].Name, got, want)
		}
	}
}
