package scheduler

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

func TestPrograms_Pages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := start(t, func(o *Options) {
			o.DashboardAddress = "127.0.0.1:0"
			o.HTTPAPI = true
			o.Programs = Programs{Store: program.StoreOptions{Directory: filepath.Join(dir, "programs")}}
		})
		if code, body := get(t, s, "/info/main/programs.html"); code != http.StatusOK ||
			!strings.Contains(body, "No programs yet") {
			t.Errorf("%d\n%s", code, body)
		}

		id := strings.Repeat("ab", 32)
		offer := &delivery.Offer{
			Client:      "a",
			Program:     id,
			Executables: []delivery.Executable{{ID: id, Name: "<b>app", OS: "linux", Arch: "amd64", Size: 3 << 20}},
		}
		if err := dial(t, s).Call(offer, new(delivery.OfferReply)); err != nil {
			t.Fatal(err)
		}

		_, body := get(t, s, "/info/main/programs.html")
		for _, part := range []string{"&lt;b&gt;app", ">abababababab<", "linux/amd64", "3.00 MiB", "held by the client"} {
			if !strings.Contains(body, part) {
				t.Errorf("the page lacks %q:\n%s", part, body)
			}
		}
		if _, body := get(t, s, "/json/programs.json"); !strings.Contains(body, `"programs":[{"id":"`+id) {
			t.Errorf("JSON: %s", body)
		}

		for _, want := range []int{http.StatusOK, http.StatusNotFound} {
			if code, body := post(t, s, "/api/v1/remove_program", `{"program": "abab"}`, ""); code != want {
				t.Errorf("removing it answers %d, want %d: %s", code, want, body)
			}
		}
	})
}

// programClient connects a client that serves the scheduler's requests for programs.
func programClient(t *testing.T, s *Scheduler, pool *wire.Pool, directory string) {
	t.Helper()

	c := dial(t, s)
	if err := c.Send(&wire.RegisterClient{Client: "with-program"}); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Recv(); err != nil { // the client is now registered
		t.Fatal(err)
	}

	sender := delivery.Sender{
		Client: "with-program",
		Store:  program.StoreOptions{Directory: directory},
		Report: func(string) {},
		Call: func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			return pool.Call(ctx, s.Address(), request, reply)
		},
	}

	done := make(chan struct{})
	go func() {
		defer close(done)

		for {
			in, err := c.Recv()
			if err != nil {
				return
			}

			for _, m := range in.Msgs {
				wanted := new(delivery.Wanted)
				if whole, err := wire.MapOf(m); m.Op() != wanted.Op() || err != nil || wire.DecodeBody(whole, wanted) != nil {
					continue
				}
				sender.Answer(t.Context(), wanted.Program)
			}
		}
	}()
	t.Cleanup(func() {
		_ = c.Close()
		<-done
	})
}

func TestPrograms_ClientToWorker(t *testing.T) {
	useSockets(t)

	for _, scheme := range []string{"tcp://127.0.0.1:0", "unix://"} {
		t.Run(scheme, func(t *testing.T) {
			dir := t.TempDir()
			path := func(name string) string { return filepath.Join(dir, name) }
			s := start(t, func(o *Options) {
				o.Listen = []string{scheme}
				o.Programs = Programs{Store: program.StoreOptions{Directory: path("scheduler")}}
			})

			pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
			defer pool.Close()

			programClient(t, s, pool, path("client"))
			content := "#!/bin/sh\necho " + scheme
			id, err := program.Provide("script", []byte(content))
			if err != nil {
				t.Fatal(err)
			}

			fetcher := delivery.Fetcher{
				Worker: "tcp://worker",
				Store:  program.StoreOptions{Directory: path("worker")},
				Logger: hclog.NewNullLogger(),
				Call: func(ctx context.Context, request wire.Msg, reply wire.Body) error {
					return pool.Call(ctx, s.Address(), request, reply)
				},
			}

			e, err := fetcher.Open(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()

			if b, err := io.ReadAll(e.File); err != nil || string(b) != content || e.Name != "script" {
				t.Errorf("%s has %q, %v", e.Name, b, err)
			}
			if _, err := fetcher.Open(t.Context(), strings.Repeat("ab", 32)); err == nil ||
				!strings.Contains(err.Error(), "no connected client") {
				t.Errorf("a program that nobody has: %v", err)
			}

			request, err := wire.NewRequest("programs")
			if err != nil {
				t.Fatal(err)
			}
			if response, err := pool.CallRaw(t.Context(), s.Address(), request); err != nil ||
				!strings.Contains(string(response.Raw), id) {
				t.Errorf("the list is %s, %v", response.Raw, err)
			}
		})
	}
}
