package hook

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Pager is implemented by scheduler plugins that provide a dashboard page, which appears
// under the plugin's name.
type Pager interface {
	// Page returns the page's content as an HTML fragment, without html, head or body
	// elements. The dashboard's styles apply to it, but its scripts are not run. Page is
	// called on every page load, possibly concurrently with the plugin's other methods.
	// The context expires after 3 seconds.
	Page(ctx context.Context) (html string, err error)
}

const (
	pageTimeout = 3 * time.Second
	maxPageSize = 4 << 20
)

// CallPage calls a plugin's Page method, guarding against hangs and panics.
func CallPage(ctx context.Context, page func(context.Context) (string, error)) (string, error) {
	if page == nil {
		return "", errors.New("the plugin has no Page method")
	}

	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()

	rendered := make(chan string, 1)
	err := Guard(ctx, "Page", func(ctx context.Context) error {
		html, err := page(ctx)
		rendered <- html
		return err
	})
	if err != nil {
		return "", err
	}

	html := <-rendered
	if len(html) > maxPageSize {
		return "", fmt.Errorf("page is %d bytes, over the limit of %d; reduce its content", len(html), maxPageSize)
	}
	return html, nil
}
