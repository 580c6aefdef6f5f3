package values

import "testing"

func TestDescribeSubstitute_SkipsTheNotesOfPickle(t *testing.T) {
	const traceback = "Traceback (most recent call last):\nTypeError: cannot pickle '_thread.lock' object\n"
	const want = substituteText + " (TypeError: cannot pickle '_thread.lock' object)"

	for _, notes := range []string{"", "when serializing list item 1\nwhen serializing dict item 'a'\n"} {
		if got := describeSubstitute([][]byte{[]byte(substituteText), []byte(traceback + notes)}); got != want {
			t.Errorf("with the notes %q: got %q", notes, got)
		}
	}
}
