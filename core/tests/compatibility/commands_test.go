//go:build compatible

package compatibility_test

import "testing"

func TestReleasedCommands(t *testing.T) { checkList(t, "commands", once(commands)) }

func TestReleasedConfigKeys(t *testing.T) { checkList(t, "keys", once(configKeys)) }

func TestReleasedHTTP(t *testing.T) { checkList(t, "http", httpAPI) }

func TestReleasedExitCodes(t *testing.T) { checkList(t, "exitcodes", once(exitCodes)) }

func TestReleasedClusters(t *testing.T) { checkList(t, "clusters", clusters) }

func TestReleasedPythonAPI(t *testing.T) { checkList(t, "python", pythonAPI) }
