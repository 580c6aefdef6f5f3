package worker

import (
	"crypto/sha256"
	"fmt"
)

// A classIdentity holds what decides how a class treats tasks.
type classIdentity struct {
	name, version string
	settings      string // a hash, because they may contain secrets
}

// othersOf identifies the classes of a list for the one at index self, whose own settings
// are its own concern. It returns nothing if that class is alone.
func othersOf(list []classIdentity, self int) (others []string) {
	if len(list) == 1 && self == 0 {
		return nil
	}

	for i, class := range list {
		if i == self {
			class = classIdentity{} // keeps its position
		}
		others = append(others, fmt.Sprintf("%q", class))
	}
	return others
}

// fingerprint adds the other classes in this process's view to the task's fingerprint. The engine
// adds those of the worker's list first, so that a class gets the same result as a layer.
func (t Task) fingerprint() (string, error) {
	fingerprint, err := sourceOf(t.run).Fingerprint()
	if err != nil || t.holder == nil {
		return fingerprint, err
	}

	for _, other := range t.holder.others {
		fingerprint = hashOf([]byte(fingerprint + other))
	}
	return fingerprint, nil
}

func hashOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }
