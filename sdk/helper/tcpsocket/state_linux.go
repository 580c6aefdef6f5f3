package tcpsocket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

func inspect(c net.Conn) (s State, known bool) {
	socket := Of(c)
	if socket == nil {
		return State{}, false
	}

	var info *unix.TCPInfo
	err := control(socket, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	if err != nil || info.Snd_mss == 0 { // sandboxes leave most fields empty
		return State{}, false
	}

	return State{
		Silent:   time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond,
		Idle:     time.Duration(info.Last_data_recv) * time.Millisecond,
		Retrying: info.Retransmits > 0 || info.Probes > 1,
		Pending:  info.Unacked > 0 || info.Notsent_bytes > 0,
	}, true
}

// Monitor prepares c for a caller that detects a silent host itself, with [Inspect]. The kernel probes
// the peer regularly, and waits up to limit for one that is unreachable or does not read. Before
// Linux 6.15, probes become less frequent while data is pending.
func Monitor(c net.Conn, limit time.Duration) {
	socket := Of(c)
	if socket == nil {
		return
	}

	// The timeout overrides the count. Where it cannot be set, the count must outlast an outage.
	probes := net.KeepAliveConfig{Enable: true, Idle: ProbeInterval, Interval: time.Second, Count: 127}
	Warn("TCP keepalive", socket.SetKeepAliveConfig(probes))

	err := control(socket, func(fd int) error { return setMilliseconds(fd, unix.TCP_USER_TIMEOUT, limit) })
	Warn("TCP timeout", err)
	Warn("TCP_RTO_MAX_MS", control(socket, limitBackoff))
}

// limitBackoff caps the delay between retransmissions, on kernels that have the option.
func limitBackoff(fd int) error {
	_, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS)
	supported := err == nil
	if !supported {
		return nil
	}
	return setMilliseconds(fd, unix.TCP_RTO_MAX_MS, ProbeInterval)
}
