package schedulerfile

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/security"
)

func TestSchedulerFile_FindByAddress(t *testing.T) {
	certificate, err := filepath.Abs("c")
	if err != nil {
		t.Fatal(err)
	}

	s := security.Options{
		Token:     strings.Repeat("a", 20),
		Scheduler: security.Certificate{Key: "secret"},
		Client:    security.Certificate{Cert: "c"},
	}

	addresses := []string{"tcp://127.0.0.1:1", "unix:///tmp/a b"}
	remove, err := Publish(addresses,
		[]byte(`{"address": "tcp://127.0.0.1:1", "id": "x", "gdask_cluster": "mine", "workers": {}}`), s)
	if err != nil {
		t.Fatal(err)
	}

	for _, a := range addresses {
		f := Find(a)
		if f == nil || f.ID != "x" || f.Security.Token != s.Token || f.Security.Client.Cert != certificate ||
			f.Security.Scheduler.Key != "" {
			t.Errorf("%s: found %+v", a, f)
		}
	}

	for _, typed := range []string{" TCP://127.0.0.1:1/ ", "localhost:1", `"unix:///tmp/a b"`} {
		if f, err := Locate(t.Context(), typed, "", os.Getenv); err != nil || f.ID != "x" {
			t.Errorf("%q: found %+v, %v", typed, f, err)
		}
	}
	if f, err := Locate(t.Context(), "::1:8786", "", os.Getenv); err == nil {
		t.Errorf("an address that can mean two is %+v", f)
	}

	if published := Published(); !slices.ContainsFunc(published, func(f *File) bool {
		return f.ID == "x" &&
			f.Cluster == "mine"
	}) {
		t.Errorf("published are %+v", published)
	}

	user, err := process.UserDir(bases()...)
	if err != nil {
		t.Fatal(err)
	}

	killed := filepath.Join(user, directory, "killed")
	if err := errors.Join(os.Mkdir(killed, 0o700), os.WriteFile(killed+lockSuffix, nil, 0o600),
		os.WriteFile(killed+"/tcp:%2F%2F127.0.0.1:2.json", []byte(`{"address": "a"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	if f := Find("tcp://127.0.0.1:2"); f != nil {
		t.Errorf("the scheduler of a process that has ended was found: %+v", f)
	}
	if err := remove(); err != nil {
		t.Error(err)
	}
	if f := Find(addresses[0]); f != nil {
		t.Errorf("left behind: %v", f)
	}
}

func TestSchedulerFile_PrivateAndComplete(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scheduler.json")
	if err := os.WriteFile(path, []byte(`{"addr`), 0o644); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Wait(ctx, path); !errors.Is(err, errIncomplete) || !errors.Is(err, context.Canceled) {
		t.Errorf("half a file: %v", err)
	}

	if err := Write(path, []byte(`{"address": "tcp://a:1"}`), security.Options{}); err != nil {
		t.Fatal(err)
	}
	if f, err := Wait(t.Context(), path); err != nil || f.Address != "tcp://a:1" {
		t.Errorf("%+v, %v", f, err)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
}
