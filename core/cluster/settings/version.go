package settings

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/status"
)

// sizeKeys say how many workers there are, not what they run.
var sizeKeys = strings.Fields("cluster.n-workers cluster.adapt distributed.adaptive pools.*.n-workers pools.*.adapt")

// storedSettings is the encoding of [versions.Settings].Values. It has the keys that say where secrets are, but no secret.
type storedSettings struct {
	Keys        *config.Excerpt         `json:"keys"`
	ConfigFiles map[string]config.Value `json:"config_files,omitempty"` // their contents, by the key that names each
}

// Settings returns the values of the keys that a reload can change.
func (s source) Settings() versions.Settings {
	stored := storedSettings{Keys: s.running.loaded.Excerpt(reloadableKeys), ConfigFiles: map[string]config.Value{}}
	for key, values := range s.running.referenced {
		if strings.HasSuffix(key, ".config-file") && isListed(key, reloadableKeys...) {
			stored.ConfigFiles[key] = config.Value{Any: values}
		}
	}

	sizes, others := map[string]string{}, map[string]string{}
	for key, text := range s.running.loaded.SetValues() {
		if isListed(key, sizeKeys...) {
			sizes[key] = text
		} else if isListed(key, reloadableKeys...) && !isListed(key, fixedKeys...) {
			others[key] = text
		}
	}

	values, _ := json.Marshal(stored) // every type that the loader produces has an encoding
	pools := slices.Sorted(maps.Keys(s.running.pools))
	return versions.Settings{Values: values, Digest: digestOf(others, pools, stored.ConfigFiles), Sizes: digestOf(sizes)}
}

// LatestDigest returns the digest of the settings that the latest call of Changes has read, or "".
func (s source) LatestDigest() string {
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.cache.digest
}

func digestOf(parts ...any) string {
	text, _ := json.Marshal(parts) // as above
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// ReadStored is like Read, but takes the keys that a reload can change from an earlier result of Settings, and reads
// no configuration file. With keepsSizes, the pools that both have keep their current sizes.
func (s source) ReadStored(earlier versions.Settings, keepsSizes bool) (o cluster.LocalOptions, changes []status.Change, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()

	var stored storedSettings
	if err := json.Unmarshal(earlier.Values, &stored); err != nil {
		return o, nil, fmt.Errorf("read the stored settings: %w", err)
	}

	sources := s.sources
	sources.Earlier = s.running.loaded
	sources.Stored = stored.Keys
	sources.StoredFiles = stored.ConfigFiles

	return s.read(sources, func(c status.Change, next *Settings) bool {
		isPoolKey := isListed(c.Subject, "pools")
		return c.NeedsRestart || (keepsSizes && isListed(c.Subject, sizeKeys...) && (!isPoolKey || s.running.sharesPool(c.Subject, next)))
	})
}
