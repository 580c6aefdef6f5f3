package main

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

// Every worker and program host repeats the initialization of packages. Unlike its duration,
// its allocations do not depend on the machine's load.
func TestStartup_PackageInitializationIsSmall(t *testing.T) {
	const limit = 400 << 10

	cmd := programWithin(t, testTimeout, os.Args[0], "version")
	cmd.Env = environ(t, commandEnv+"=1", "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	total := 0
	for _, match := range regexp.MustCompile(`init github.com/gdask/.* (\d+) bytes`).FindAllStringSubmatch(string(out), -1) {
		n, _ := strconv.Atoi(match[1]) // the pattern matches only digits
		total += n
		t.Log(match[0])
	}
	if total == 0 || total > limit {
		t.Errorf("gdask's packages allocate %d bytes at startup, want at most %d; use lazyregexp or sync.OnceValue", total, limit)
	}
}
