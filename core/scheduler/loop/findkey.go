package loop

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// FindKey resolves a task key typed by a user or taken from a URL. Most keys are plain
// strings; others, such as ('x', 1), are matched by their printed form, and long keys also
// by their shortened form. It must not be called on the loop.
func (l *Loop) FindKey(ctx context.Context, text string) (wire.Key, error) {
	key := wire.StrKey(text)
	var others []wire.Key
	err := l.Read(ctx, func() {
		if _, known := l.Machine().State(key); known {
			return
		}
		others = l.Machine().UnsortedKeys()
		for _, f := range l.Machine().Failures() {
			others = append(others, f.Key)
			others = append(others, f.Dependents...)
		}
	})

	isShortened := textutil.IsShortenedName(text)
	for _, other := range others { // off the loop, since there may be a million keys
		if other.String() == text || (isShortened && other.Short() == text) {
			return other, err
		}
	}
	return key, err
}
