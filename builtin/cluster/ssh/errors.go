package ssh

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// explain adds the host name and a troubleshooting hint to an error.
func (c client) explain(host string, err error) error {
	lines, ok := errors.AsType[sshError](err)
	if !ok {
		return fmt.Errorf("host %s: %w", host, err)
	}

	server := "the host"
	causes := slices.DeleteFunc(slices.Clone(lines), isConnClosedMessage)
	if len(causes) > 0 && len(causes) < len(lines) {
		// The jump host's error caused the disconnect.
		lines = causes
		server = "a jump host"
	}

	text := strings.TrimPrefix(strings.TrimPrefix(lines.Error(), "ssh: "), host+": ")
	hints := []struct{ match, advice string }{
		{"IDENTIFICATION HAS CHANGED", "if " + server + " was reinstalled, remove its old key with ssh-keygen -R and accept " +
			"the new one by running: " + c.command(host)},
		{"Host key verification failed", "the key for " + server + " is unknown; verify and accept it by running: " + c.command(host)},
		{"Permission denied (", "password login is not supported; copy your key to " + server + " with ssh-copy-id, or load it with " +
			"ssh-add, so that this works without a prompt: " + c.command(host)},
		{"Could not resolve hostname", "fix the name in hosts, or add the host to ~/.ssh/config"},
		{"Connection refused", "no SSH server is listening; start one, or specify its port, as in HOST:2222 or [::1]:2222"},
		{"timed out", server + " is down or a firewall is dropping connections; try: " + c.command(host)},
		{"No route to host", server + " is down or on another network; try: " + c.command(host)},
		{"onnection closed by", "the host or a jump host is not accepting logins; try: " + c.command(host)},
	}

	advice := ""
	for _, hint := range hints {
		if strings.Contains(text, hint.match) {
			advice = hint.advice
			break
		}
	}

	if strings.Contains(text, "IDENTIFICATION HAS CHANGED") {
		text = "host key has changed"
	}
	if advice != "" {
		text += "; " + advice
	}

	return fmt.Errorf("host %s: %s%s", host, text, ipv6PortHint(host))
}

// isConnClosedMessage reports whether line says only that the connection was closed. If a jump
// host caused that, its own ssh process has printed the reason.
func isConnClosedMessage(line string) bool {
	return strings.HasPrefix(line, "kex_exchange_identification: ") || strings.Contains(line, "UNKNOWN port 65535")
}

// ipv6PortHint returns a hint in case the last group of an IPv6 address was meant as a port,
// or "" if it cannot be one.
func ipv6PortHint(host string) string {
	at := strings.IndexByte(host, '@') + 1
	user, address := host[:at], host[at:]
	ip, port, ok := strings.CutLast(address, ":")
	if !ok {
		return ""
	}

	_, portErr := strconv.ParseUint(port, 10, 16)
	if _, err := netip.ParseAddr(ip); err != nil || portErr != nil {
		return ""
	}
	return fmt.Sprintf("; if %s is the port, write %s[%s]:%[1]s", port, user, ip)
}
