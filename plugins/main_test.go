package plugins

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// TestMain is also the plugin's entry point, since the tests re-execute this binary.
func TestMain(m *testing.M) {
	if fakeclass.Serve() {
		return
	}

	if os.Getenv(pluginhandshake.CookieEnv) == pluginhandshake.KindCluster {
		serveQueue()
	}

	if os.Getenv(pluginhandshake.CookieEnv) == pluginhandshake.KindAdmission {
		serveGate()
	}

	testprofile.Use()

	// A worker hashes the executable in the background, which can outlast a short run.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/gdask/gdask/sdk/program.Self"))
}
