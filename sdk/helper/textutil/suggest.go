package textutil

import "strings"

// MaxWord bounds the cost of comparing two words, which is the product of their lengths.
const MaxWord = 128

// Closest returns the candidate most similar to word. It returns "" if more than a third
// of the letters would have to change, or more than one letter of a short word. Case and
// the difference between "-" and "_" are ignored. A word of more than [MaxWord] bytes gets
// no suggestion.
func Closest(word string, candidates []string) string {
	if len(word) > MaxWord {
		return ""
	}

	plain := fold(word)
	allowed := max(2, len(plain)/3)
	if len(plain) < 5 {
		allowed = 1
	}

	best := allowed + 1
	found := ""
	for _, c := range candidates {
		if d := distance(plain, fold(c), best); d < best {
			best = d
			found = c
		}
	}

	if best >= max(len(plain), 1) { // every letter would change
		return ""
	}
	return found
}

// DidYouMean returns a suggestion to append to an error message, or "" if there is none.
func DidYouMean(word string, candidates []string) string {
	if c := Closest(word, candidates); c != "" {
		return "; did you mean \"" + c + "\"?"
	}
	return ""
}

func fold(s string) string {
	return strings.ReplaceAll(strings.ToLower(s), "_", "-")
}

// distance returns the edit distance between a and b, counting insertions, deletions,
// substitutions and adjacent transpositions. The result is capped at limit.
func distance(a, b string, limit int) int {
	if d := len(a) - len(b); d >= limit || -d >= limit {
		return limit
	}

	before := make([]int, len(b)+1)
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := 1; i <= len(a); i++ {
		older := before
		before = row
		row = make([]int, len(b)+1)
		row[0] = i

		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}

			row[j] = min(before[j]+1, row[j-1]+1, before[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], older[j-2]+1)
			}
		}
	}

	return min(row[len(b)], limit)
}
