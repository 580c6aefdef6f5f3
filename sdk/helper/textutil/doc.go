// Package textutil escapes and shortens text for display, normalizes user input, and suggests
// corrections for misspelled names.
//
// Escaping keeps text from users, tasks and plugins from altering a terminal, reordering the
// text around it or forging a line of output. It applies to control characters (C0, DEL and
// C1), the line and paragraph separators, bidirectional controls and invalid UTF-8, as in
// \x1b, \u202e and \xff. All other text is unchanged, including backslashes, so escaping
// twice is the same as escaping once.
//
// Shortening never splits a rune, and always marks the cut.
package textutil
