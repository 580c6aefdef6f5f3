package compatibility_test

import "testing"

func TestReleasedGoAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping slow test in short mode")
	}
	checkList(t, "api", goAPI)
}

func TestReleasedProtoFiles(t *testing.T) { checkList(t, "proto", once(protoFiles)) }

func TestReleasedVariables(t *testing.T) { checkList(t, "variables", once(variables)) }
