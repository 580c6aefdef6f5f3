package security_test

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/security"
)

// Tokens that were handed out must remain valid after an upgrade.
func TestReadOnlyToken_Stable(t *testing.T) {
	const want = "gdask-read-only-f6ddf145b6c60e005d236fb82b8289a2403df8a5"
	token := strings.Repeat("a", 20)
	if got := security.ReadOnlyToken(token); got != want || security.ReadOnlyToken(got) != want {
		t.Errorf("got %s", got)
	}

	access := security.Options{Token: token}.Access()
	if access.ReadOnly() || access.CheckToken(want) || !access.CheckReadOnlyToken(want) || access.CheckReadOnlyToken(token) {
		t.Error("the two tokens are confused")
	}
}

func TestToken_RedactedOnceRead(t *testing.T) {
	token, err := security.Options{TokenFile: t.TempDir() + "/token"}.ReadOrCreateToken()
	if got := secrets.RedactText("printed " + token + "."); err != nil || got != "printed <redacted>." {
		t.Errorf("got %q, %v", got, err)
	}
}
