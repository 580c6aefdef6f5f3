package settings

import (
	"strings"
	"testing"
)

func TestFlags_KeysExist(t *testing.T) {
	known := newSettings().keys()
	for _, keys := range []map[string]string{ClusterFlagKeys(), SchedulerFlagKeys(), WorkerFlagKeys()} {
		for flag, text := range keys {
			for key := range strings.FieldsSeq(strings.ReplaceAll(text, "!", "")) {
				if !known.Has(key) {
					t.Errorf("--%s sets %s, which does not exist", flag, key)
				}
			}
		}
	}
}
