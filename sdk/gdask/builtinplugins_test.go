package gdask

import (
	"strings"
	"testing"
)

// The file name is untrusted input from a client.
func TestUploadFile_NoPathTraversal(t *testing.T) {
	for _, name := range []string{"", ".", "..", "/", "a/b", "../a", "/a"} {
		if err := (&uploadedFile{name: name}).Setup(t.Context(), nil); err == nil ||
			!strings.Contains(err.Error(), "invalid file name") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
