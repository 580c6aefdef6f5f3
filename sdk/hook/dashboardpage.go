package hook

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Pager is a SchedulerPlugin with a page on the dashboard, below its name.
type Pager interface {
	// Page returns the content as HTML, without html, head and body. It gets the styles of the dashboard, and its scripts do not
	// run. Page is called whenever somebody opens it, also while another method of the plugin runs. ctx ends after 3 s.
	Page(ctx context.Context) (html string, err error)
}

const (
	pageTimeout = 3 * time.Second
	maxPageSize = 4 << 20
)

// CallPage calls the method Page of a plugin, which may hang or panic.
func CallPage(ctx context.Context, page func(context.Context) (string, error)) (string, error) {
	if page == nil {
		return "", errors.New("the plugin has no method Page")
	}
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	made := make(chan string, 1)
	err := Guard(ctx, "Page", func(ctx context.Context) error {
		html, err := page(ctx)
		made <- html
		return err
	})
	if err != nil {
		return "", err
	}
	html := <-made
	if len(html) > maxPageSize {
		return "", fmt.Errorf("the page has %d bytes, more than %d; show less", len(html), maxPageSize)
	}
	return html, nil
}
