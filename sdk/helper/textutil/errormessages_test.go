package textutil

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestLayOut_CauseThenHints(t *testing.T) {
	for text, want := range map[string]string{
		"a: b":                                 "a: b",
		"a; b; c":                              "a\n  b\n  c",
		"a, did you mean b? Known: b; c":       "a, did you mean b?\n  Known: b\n  c",
		"a; b\nc; d":                           "a\n  b\nc\n  d",
		"a; output:\n  b; c: wire: d":          "a\n  output:\n  b; c: wire: d",
		`"a; \"; b" 'c; d' (e; [f]; g); h`:     `"a; \"; b" 'c; d' (e; [f]; g)` + "\n  h",
		"a; run `b; c`; d":                     "a\n  run `b; c`\n  d",
		`the worker's "(" is; a`:               `the worker's "(" is` + "\n  a",
		"a; class X: setup: b; c? d":           "a\n  class X: setup: b; c? d",
		"rejected by admission plugin a: b; c": "rejected by admission plugin a: b; c",
		"a: panic: b; c":                       "a: panic: b; c",
		"a: ValueError: b; c":                  "a: ValueError: b; c",
	} {
		if got := LayOut(text); got != want {
			t.Errorf("%q:\ngot  %q\nwant %q", text, got, want)
		}
	}
}

func TestLayOut_KeepsEveryWordInOrder(t *testing.T) {
	pieces := []string{"worker", "client", "CUDA error", "initialization error", strings.Repeat("long ", 30), ": ", ": ", "; ", "? ", "\n", `"`, "("}
	words := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, ";", "")) }

	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		text := ""
		for range random.IntN(14) {
			text += pieces[random.IntN(len(pieces))]
		}
		if got := LayOut(text); !slices.Equal(words(got), words(text)) {
			t.Fatalf("%q became %q", text, got)
		}
	}
}
