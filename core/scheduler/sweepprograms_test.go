//go:build unix

package scheduler

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program/delivery"
)

func TestPrograms_LeaveCacheAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		succeed := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		useDisk(t)
		o := testOptions(t)
		o.Listen = []string{"tcp://127.0.0.1:7001"}
		o.Programs.Store.Directory = filepath.Join(t.TempDir(), "store")
		s := startWithOptions(t, o)

		const script = "#!/bin/sh\n# "
		offer := &delivery.Offer{Client: "gone", Leaving: true}
		for _, arch := range []string{"amd64", "arm64"} {
			offer.Program = fmt.Sprintf("%x", sha256.Sum256([]byte(script+arch)))
			offer.Executables = append(offer.Executables,
				delivery.Executable{ID: offer.Program, Name: "p", OS: "linux", Arch: arch, Size: int64(len(script + arch))})
		}
		reply, err := s.requests.Programs.Offer(t.Context(), "host", offer)
		succeed(err)
		for _, x := range offer.Executables {
			data := delivery.Compress([]byte(script + x.Arch))
			_, err = s.requests.Programs.Upload(t.Context(), &delivery.Upload{ID: x.ID, Ticket: reply.Ticket, Data: data})
			succeed(err)
		}
		mustRequest(t, s, "register_worker_plugin", "name", "p", hook.PluginField, []byte("call"), hook.ProgramField, offer.Program)

		// Without the first directory, the journal is like that of an earlier release.
		for _, lost := range []string{filepath.Join(s.journal.Status().Directory, "programs"), o.Programs.Store.Directory} {
			suspend(t, s)
			succeed(os.RemoveAll(lost))
			s = startWithOptions(t, o)
		}

		for _, x := range offer.Executables {
			found, err := s.requests.Programs.Find(t.Context(), &delivery.Find{Program: offer.Program, OS: x.OS, Arch: x.Arch})
			if err != nil || found.Executable != x {
				t.Errorf("%s: got %+v, %v", x.Arch, found, err)
			}
		}
	})
}
