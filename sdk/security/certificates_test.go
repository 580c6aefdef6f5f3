package security

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestCertificates_Text(t *testing.T) {
	file := func(name string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte("-----BEGIN "+name), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	o := Options{
		CAFile:    file("CA"),
		Token:     "secret",
		Scheduler: Certificate{Cert: file("SCHEDULER")},
		Worker:    Certificate{Cert: "-----BEGIN WORKER", Key: file("KEY")},
	}

	got, err := o.WithText(Worker)
	if err != nil {
		t.Fatal(err)
	}
	if want := (Options{CAFile: "-----BEGIN CA", Worker: Certificate{Cert: "-----BEGIN WORKER", Key: "-----BEGIN KEY"}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got certificates other than those of the role")
	}

	o.Worker.Key = "/no/such/file"
	if _, err := o.WithText(Worker); err == nil || !strings.Contains(err.Error(), "/no/such/file") {
		t.Errorf("got %v", err)
	}
}
