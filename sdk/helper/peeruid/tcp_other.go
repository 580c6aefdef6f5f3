//go:build !linux

package peeruid

import "net"

const hasTCPOwners = false

func tcpOwner(net.Conn) (int, error) { return Unknown, nil }
