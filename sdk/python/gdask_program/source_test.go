package gdaskprogram_test

import (
	"archive/zip"
	"bytes"
	"io"
	"strings"
	"testing"

	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
)

// Programs are identified by their hash, so the same files must always produce the same bytes.
func TestProgramsAreOneFileThatIsAlwaysTheSame(t *testing.T) {
	files := map[string][]byte{"stats.py": []byte("def f(): pass\n"), "data/table.csv": []byte("1,2\n"), "a.py": nil}
	first, err := gdaskprogram.Executable("/opt/python", "stats", files)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(first, []byte("#!/opt/python\n")) {
		t.Errorf("it begins with %q", first[:40])
	}
	for range 10 {
		if again, _ := gdaskprogram.Executable("/opt/python", "stats", files); !bytes.Equal(first, again) {
			t.Fatal("the same files make other bytes")
		}
	}
	archive, err := zip.NewReader(bytes.NewReader(first), int64(len(first)))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"data/table.csv": "1,2\n", "__main__.py": "from gdask_program import main\n\nmain(\"stats\")\n"} {
		f, err := archive.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if text, _ := io.ReadAll(f); !strings.HasSuffix(string(text), want) {
			t.Errorf("%s is %q", name, text)
		}
	}
	if _, err := archive.Open("gdask_program/host.py"); err != nil {
		t.Error(err)
	}
}

func TestProgramsThatPythonCouldNotStart(t *testing.T) {
	for _, c := range []struct{ interpreter, main, file, want string }{
		{"", "my-stats", "a.py", "cannot import my-stats.py"},
		{"", "stats", "__main__.py", "__main__.py is reserved or invalid"},
		{"", "stats", "gdask_program/x.py", "gdask_program/x.py is reserved or invalid"},
		{"", "stats", "../x.py", "../x.py is reserved or invalid"},
		{"python\n", "stats", "a.py", "a single line"},
		{strings.Repeat("x", 200), "stats", "a.py", "at most 125 bytes"},
	} {
		_, err := gdaskprogram.Executable(c.interpreter, c.main, map[string][]byte{c.file: nil})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
