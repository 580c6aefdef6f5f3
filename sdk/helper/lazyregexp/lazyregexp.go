// Package lazyregexp compiles regular expressions on first use. Every worker, plugin and
// program host initializes all packages of its executable, and uses few of their expressions.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression. Like [regexp.MustCompile],
// that function panics if the expression is invalid.
func New(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
