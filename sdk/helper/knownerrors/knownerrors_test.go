package knownerrors

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
)

type lineError struct{ text string }

func (e *lineError) Error() string { return e.text }

func TestKnownErrors_RoundTrip(t *testing.T) {
	mine := errors.New("mine")
	if err := errors.Join(Register("test.mine", mine), RegisterType("test.line",
		func(e *lineError) ([]byte, error) { return []byte(e.text), nil },
		func(b []byte) (*lineError, error) {
			if len(b) == 0 {
				panic("no text")
			}
			return &lineError{string(b)}, nil
		})); err != nil {
		t.Fatal(err)
	}

	_, missing := os.Open("/does/not/exist")
	sent := errors.Join(fmt.Errorf("reading: %w", missing), context.DeadlineExceeded, mine,
		&lineError{"line 3"}, errors.New("unknown"))
	got := errors.Join(Decode(Encode(sent))...)
	for _, want := range []error{fs.ErrNotExist, context.DeadlineExceeded, mine} {
		if !errors.Is(got, want) {
			t.Errorf("%v is lost", want)
		}
	}

	if e, ok := errors.AsType[*lineError](got); !ok || e.text != "line 3" {
		t.Errorf("got %v", e)
	}
	if errors.Is(got, context.Canceled) {
		t.Error("an error appeared that was not sent")
	}
	if found := Encode(errors.New("unknown")); found != nil {
		t.Errorf("found %v", found)
	}
	if found := Encode(&lineError{strings.Repeat("x", maxData+1)}); found != nil {
		t.Errorf("%d errors have more than their limit", len(found))
	}

	for _, odd := range []string{"\x82\xa5newer\xc4\x00\xa9test.line\xc4\x00", "\x81\xa6io.EOF\xc4\x09", "\xdf\xff\xff\xff\xff", "x"} {
		if errs := Decode([]byte(odd)); errs != nil {
			t.Errorf("%q: got %v", odd, errs)
		}
	}
}

func TestJoin_KeepsBothSides(t *testing.T) {
	joined := Join(Encode(context.DeadlineExceeded), Encode(errors.Join(io.EOF, context.DeadlineExceeded)))
	if errs := Decode(joined); len(errs) != 2 || !errors.Is(errs[0], context.DeadlineExceeded) || !errors.Is(errs[1], io.EOF) {
		t.Errorf("got %v", errs)
	}
	if joined := Join(nil, nil); joined != nil {
		t.Errorf("got %v of nothing", joined)
	}
}

func TestRegister_Invalid(t *testing.T) {
	for text, err := range map[string]error{
		"must not be empty":  Register("", errors.New("x")),
		"nil error":          Register("test.nil", nil),
		"already registered": Register("io.EOF", errors.New("x")),
	} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %s", err, text)
		}
	}
}

func TestIsExpected_AnyErrorOfTheProgram(t *testing.T) {
	programs, gdasks := errors.New("the program's"), errors.New("gdask's")
	if err := errors.Join(Register("gdasktools.ErrMine", programs), Register("gdask.ErrLate", gdasks)); err != nil {
		t.Fatal(err)
	}

	if IsExpected(Encode(gdasks)) {
		t.Error("gdask's own error counts as expected")
	}
	if !IsExpected(Encode(errors.Join(programs, gdasks))) {
		t.Error("gdask's error hides the program's")
	}
}
