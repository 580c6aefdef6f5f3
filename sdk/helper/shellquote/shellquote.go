// Package shellquote quotes strings for POSIX shells.
//
// Its output must not change: batches store it, Python's shlex reads it, and secrets are redacted in this spelling.
// That rules out syntax.Quote of mvdan.cc/sh, whose double quotes shlex reads differently, and which rejects
// newlines and invalid UTF-8 for POSIX shells.
package shellquote

import "strings"

// Quote returns text as one word in single quotes. A shell preserves every byte of it except NUL.
func Quote(text string) string { return "'" + Escape(text) + "'" }

// Escape returns text as it is written between single quotes.
func Escape(text string) string { return strings.ReplaceAll(text, "'", `'\''`) }

const plainCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=/.,:%+@"

// Argument is like Quote, but omits the quotes if a command's argument does not need them.
func Argument(text string) string {
	if text != "" && strings.Trim(text, plainCharacters) == "" {
		return text
	}
	return Quote(text)
}

// Join returns arguments as they are written on a command line.
func Join(arguments []string) string {
	words := make([]string, len(arguments))
	for i, text := range arguments {
		words[i] = Argument(text)
	}
	return strings.Join(words, " ")
}
