package peeruid

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestOverflowUID_Namespaces(t *testing.T) {
	for users, want := range map[string]bool{
		"         0          0 4294967295\n": true,
		"":                                   false, // no mapping yet
		"0 1000 1\n":                         false, // unshare --map-root-user
		"0 100000 65536\n":                   false, // container
		"0 1 4294967294\n":                   false,
		"0 0 1000\n1000 5000 4294966295\n":   true,
	} {
		if got := mapsAllUsers(users); got != want {
			t.Errorf("%q maps all users: %v, want %v", users, got, want)
		}
	}
}

// namespaceEnv makes the test binary print the result of IsOwn for its own UID.
const namespaceEnv = "TEST_USER_NAMESPACE"

func TestMain(m *testing.M) {
	if os.Getenv(namespaceEnv) != "" {
		if IsOwn(os.Getuid()) {
			_, _ = os.Stdout.WriteString("own")
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestOverflowUID_Untrusted(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		command string // wrapper command
		own     bool
	}{
		{"env", true},
		{"unshare --user", false}, // all users are unmapped
		{"unshare --user --map-root-user", true},
		{"setpriv --reuid=65534 --clear-groups", true}, // user "nobody" in the initial namespace
	} {
		words := append(strings.Fields(c.command), exe)
		child := exec.Command(words[0], words[1:]...)
		child.Env = append(os.Environ(), namespaceEnv+"=1")

		out, err := child.CombinedOutput()
		if err != nil { // switching users or namespaces may need privileges
			t.Logf("%s: %v %s", c.command, err, out)
			continue
		}
		if own := string(out) == "own"; own != c.own {
			t.Errorf("%s: its own user id counts as its own: %v, want %v", c.command, own, c.own)
		}
	}
}
