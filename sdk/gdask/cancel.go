package gdask

import (
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
)

// Cancel cancels each of the futures; see [Future.Cancel].
func Cancel[F AnyFuture](fs ...F) { cancelFutures(fs, false) }

func cancelFutures[F AnyFuture](fs []F, force bool) {
	defer runtime.KeepAlive(fs)

	byClient := map[*client.Client][]*client.Future{}
	for _, f := range fs {
		untyped := f.untyped()
		c := untyped.Client()
		byClient[c] = append(byClient[c], untyped)
	}

	for c, futures := range byClient {
		c.Cancel(futures, force)
	}
}
