//go:build !linux

package parent

import "github.com/gdask/gdask/sdk/wire"

// BusyKeys returns nothing, since only Linux reports the state of another process's threads.
func (*Programs) BusyKeys(_, _ string) []wire.Key { return nil }

func (*Connection) dumpStack(uint64) string { return "" }

func senderOf(hello) int { return 0 }
