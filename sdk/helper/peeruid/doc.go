// Package peeruid identifies the user at the other end of a local connection.
package peeruid
