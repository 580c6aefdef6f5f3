package testhosts

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// unusedMAC belongs to no host. Packets for it leave normally and are ignored by everyone, whereas a
// blackhole route or a link that is down would give the sender an error.
const unusedMAC = "02:00:00:00:ff:ff"

func neighbor(ip, mac string) string {
	return fmt.Sprintf("neighbor replace %s lladdr %s dev eth0 nud permanent", ip, mac)
}

// DropTo silently drops the packets that h sends to the peers. The other direction keeps working.
func (h *Host) DropTo(peers ...*Host) {
	var commands []string
	for _, peer := range peers {
		commands = append(commands, neighbor(peer.IP, unusedMAC))
	}
	h.ip(commands...)
}

// Cut silently drops all packets between h and the peers.
func (h *Host) Cut(peers ...*Host) {
	h.DropTo(peers...)
	for _, peer := range peers {
		peer.DropTo(h)
	}
}

// Vanish cuts h off from all other hosts. Its processes keep running.
func (h *Host) Vanish() { h.Cut(h.network.hosts...) }

// Heal restores all links.
func (n *Network) Heal() {
	var commands []string
	for _, h := range n.hosts {
		commands = append(commands, neighbor(h.IP, h.mac))
	}

	for _, h := range n.hosts {
		h.ip(commands...)
	}
}

// Pause stops the host's processes. Its kernel keeps answering, unless the host also vanishes.
func (h *Host) Pause() { h.signal(syscall.SIGSTOP) }

// Resume undoes [Host.Pause].
func (h *Host) Resume() { h.signal(syscall.SIGCONT) }

// Kill kills the host's processes. The host can then start new ones.
func (h *Host) Kill() { h.signal(syscall.SIGKILL) }

func (h *Host) signal(signal syscall.Signal) {
	namespace := func(pid int) (string, error) { return os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)) }
	own, err := namespace(h.pid)
	h.network.check(err)

	entries, err := os.ReadDir("/proc")
	h.network.check(err)

	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == h.pid {
			continue
		}

		if other, _ := namespace(pid); other == own {
			_ = syscall.Kill(pid, signal) // it may have exited
		}
	}
}
