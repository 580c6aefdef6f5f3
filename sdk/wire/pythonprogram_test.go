package wire

import "testing"

func TestPythonProgram_RoundTrip(t *testing.T) {
	for text, want := range map[string]PythonProgram{
		"":                {},
		"python:3.13":     {Version: "3.13"},
		"python:3.13:1f9": {Version: "3.13", Environment: "1f9"},
		"python::1f9":     {Environment: "1f9"},
	} {
		got, ok := ParsePythonProgram(text)
		if got != want || ok != (text != "") || got.String() != text {
			t.Errorf("%q: got %+v, %t, which prints as %q", text, got, ok, got)
		}
	}

	if got, ok := ParsePythonProgram("1f9"); ok || got.Binding() != OwnEnvironment {
		t.Errorf("an executable's ID: got %+v, %t", got, ok)
	}
}
