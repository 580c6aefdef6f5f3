//go:build network && linux

package networktest

import (
	"net"
	"testing"
	"time"
)

func TestHosts_AreSeparateMachines(t *testing.T) {
	onHosts(t, scenarioTimeout, func(c *testCluster) {
		for _, script := range []string{"uname -n", "cat /proc/sys/kernel/random/boot_id", "stat -c %d ~", "stat -c %d /dev/shm"} {
			if got := c.workers[0].Output(c.ctx, "sh", "-c", script); got == c.workers[1].Output(c.ctx, "sh", "-c", script) {
				c.Errorf("%s: got %q on two hosts", script, got)
			}
		}

		if route := c.workers[0].Output(c.ctx, "ip", "route", "show", "default"); route != "" {
			c.Errorf("a host has a route out: %s", route)
		}
	})
}

func TestHosts_DropSilentlyInOneDirection(t *testing.T) {
	onHosts(t, scenarioTimeout, func(c *testCluster) {
		local, peer := c.network.Local, c.workers[0]
		socket, err := net.ListenPacket("udp", local.IP+":9000")
		c.check(err)
		defer socket.Close()
		send := func(text string) { peer.Output(c.ctx, "bash", "-c", "printf "+text+" >/dev/udp/"+local.IP+"/9000") }

		peer.DropTo(local)
		send("dropped")

		c.network.Heal()
		local.DropTo(peer)
		send("delivered")

		buffer := make([]byte, 16)
		socket.SetDeadline(time.Now().Add(scenarioTimeout))
		n, _, err := socket.ReadFrom(buffer)
		c.check(err)
		if got := string(buffer[:n]); got != "delivered" {
			c.Errorf("the first packet to arrive is %q", got)
		}
	})
}
