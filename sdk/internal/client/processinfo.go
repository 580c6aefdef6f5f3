package client

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
)

// describeProcess returns a human-readable description of the client's process, such as
// "taxi (process 71 of ada@login)". It omits the command-line arguments, which may
// contain secrets.
var describeProcess = sync.OnceValue(func() string {
	who := strconv.Itoa(os.Getuid())
	if u, err := user.Current(); err == nil {
		who = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		who += "@" + host
	}

	name := "program"
	if len(os.Args) > 0 {
		name = filepath.Base(os.Args[0])
	}
	return fmt.Sprintf("%s (process %d of %s)", name, os.Getpid(), who)
})
