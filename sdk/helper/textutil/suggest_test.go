package textutil

import "testing"

func TestOf(t *testing.T) {
	names := []string{"ip", "threadpool", "subprocess", "scheduler", "n-workers"}
	for word, want := range map[string]string{
		"threadpol":        "threadpool",
		"sheduler":         "scheduler",
		"n_workesr":        "n-workers",
		"Subprocess":       "subprocess",
		"xyz":              "",
		"bin":              "",
		"":                 "",
		"ab":               "",
		"completely-other": "",
	} {
		if got := Closest(word, names); got != want {
			t.Errorf("Of(%q) = %q, want %q", word, got, want)
		}
	}

	if got := DidYouMean("threadpol", names); got != `; did you mean "threadpool"?` {
		t.Errorf("Hint: %q", got)
	}
	if got := DidYouMean("zzzzzz", names); got != "" {
		t.Errorf("Hint: %q", got)
	}
}
