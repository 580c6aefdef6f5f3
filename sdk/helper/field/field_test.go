package field

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestFieldNames_ReplacedInWrappedErrors(t *testing.T) {
	count := Errorf("%s is %d; give 1 or more, or leave %s out", Name("LogLength"), -1, Name("Length"))
	file := Errorf("%s: %w", Name("Cert"), os.ErrNotExist)
	all := fmt.Errorf("cluster x: %w", errors.Join(Within("Scheduler", fmt.Errorf("scheduler: %w", count)), file, errors.New("Cert")))
	if want := "cluster x: scheduler: Scheduler.LogLength is -1; give 1 or more, or leave Scheduler.Length out\n" +
		"Cert: file does not exist\nCert"; all.Error() != want {
		t.Errorf("in Go: %s", all)
	}

	nameOf := func(n Name) string { return "--" + strings.ToLower(strings.ReplaceAll(string(n), ".", "-")) }
	if got, want := Text(all, nameOf), "cluster x: scheduler: --scheduler-loglength is -1; give 1 or more, "+
		"or leave --scheduler-length out\n--cert: file does not exist\nCert"; got != want {
		t.Errorf("for the command line: %s", got)
	}
	if !errors.Is(all, os.ErrNotExist) {
		t.Error("the cause is lost")
	}
	if Within("Scheduler", nil) != nil {
		t.Error("no error becomes one")
	}
}
