package security

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func TestToken_PrivateFileCreatedOnce(t *testing.T) {
	o := Options{TokenFile: filepath.Join(t.TempDir(), "gdask", "token")}
	if _, err := o.ReadToken(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}

	tokens := make([]string, 8)
	var all sync.WaitGroup
	for i := range tokens { // servers starting concurrently
		all.Go(func() {
			var err error
			if tokens[i], err = o.ReadOrCreateToken(); err != nil {
				t.Error(err)
			}
		})
	}

	all.Wait()
	if got, err := o.ReadToken(); err != nil || strings.Join(tokens, "") != strings.Repeat(got, len(tokens)) {
		t.Errorf("the tokens %q and %q differ, %v", tokens, got, err)
	}
	if entries, err := os.ReadDir(filepath.Dir(o.TokenFile)); err != nil || len(entries) != 1 {
		t.Errorf("left behind: %v, %v", entries, err)
	}

	if os.Getuid() == 0 { // only root can change a file's owner
		if err := os.Chown(o.TokenFile, 1234, 1234); err != nil {
			t.Fatal(err)
		}
		if _, err := o.ReadOrCreateToken(); err == nil || !strings.Contains(err.Error(), "is owned by UID 1234") {
			t.Errorf("the file of another user: %v", err)
		}
	}

	if err := os.Chmod(o.TokenFile, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := o.ReadToken(); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("readable by others: %v", err)
	}
	if err := errors.Join(os.Chmod(o.TokenFile, 0o600), os.WriteFile(o.TokenFile, []byte("short\n"), 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := o.ReadToken(); err == nil || !strings.Contains(err.Error(), "5 characters") {
		t.Errorf("a short one: %v", err)
	}
	if err := (Options{Token: "short"}).Check(); err == nil || !strings.Contains(err.Error(), "5 characters") {
		t.Errorf("a short one in the options: %v", err)
	}
}

func TestToken_FoundByPeer(t *testing.T) {
	o := Options{TokenFile: filepath.Join(t.TempDir(), "token")}
	server, peer := o.Access(), o.Access()
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()

	challenge := server.Challenge()
	proof, err := peer.Prove(near, challenge)
	if err == nil {
		err = server.CheckProof(challenge, proof)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestProof_BoundToChallengeAndToken(t *testing.T) {
	server := Options{Token: strings.Repeat("a", 20)}.Access()
	other := Options{Token: strings.Repeat("b", 20)}.Access()
	challenge := NewChallenge()
	right := prove(server.options.Token, challenge, NewChallenge())
	if err := server.CheckProof(challenge, right); err != nil {
		t.Error(err)
	}

	changed := right
	changed.Random = NewChallenge()

	for name, err := range map[string]error{
		"other token":         other.CheckProof(challenge, right),
		"other challenge":     server.CheckProof(NewChallenge(), right),
		"other random part":   server.CheckProof(challenge, changed),
		"without random part": server.CheckProof(challenge, prove(server.options.Token, challenge, nil)),
		"nothing":             server.CheckProof(challenge, Proof{}),
	} {
		if !errors.Is(err, ErrOtherToken) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
