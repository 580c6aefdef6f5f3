package procfs

import "strings"

// Sockets says how a process uses sockets.
type Sockets struct {
	Listening bool // on a TCP port or a Unix socket
	Connected bool // with TCP
}

// Sockets examines the process's open files.
func (p Proc) Sockets() (s Sockets) {
	inodes := map[string]bool{}
	fds, _ := p.FDs()
	for _, fd := range fds {
		if inode, ok := strings.CutPrefix(p.FDTarget(fd), "socket:"); ok {
			inodes[strings.Trim(inode, "[]")] = true
		}
	}
	if len(inodes) == 0 {
		return s
	}

	const stateColumn, tcpListening, unixListening = 3, "0A", "00010000"
	for table, inodeColumn := range map[string]int{"tcp": 9, "tcp6": 9, "unix": 6} {
		text, _ := p.read("net/" + table)
		for line := range strings.Lines(text) {
			switch fields := strings.Fields(line); {
			case len(fields) <= inodeColumn || !inodes[fields[inodeColumn]]:
			case fields[stateColumn] == tcpListening || fields[stateColumn] == unixListening:
				s.Listening = true
			case table != "unix":
				s.Connected = true
			}
		}
	}
	return s
}
