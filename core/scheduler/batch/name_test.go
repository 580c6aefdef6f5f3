package batch

import (
	"strings"
	"testing"
)

func TestCheckName_CountsCharacters(t *testing.T) {
	if err := CheckName(strings.Repeat("é", 100)); err != nil {
		t.Error(err)
	}
	if CheckName(strings.Repeat("a", 101)) == nil {
		t.Error("a name of 101 characters was accepted")
	}
}
