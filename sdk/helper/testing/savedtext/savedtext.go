// Package savedtext generates text files as people save them, so that all readers of lines are tested alike.
package savedtext

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"unicode/utf16"
)

const mark = "\ufeff"

// A File is one way to save some lines.
type File struct {
	Name    string // the encoding and the line ending
	Content string
	Lines   []string
}

// Files yields count random lists of lines, each in every encoding and with every line ending.
func Files(seed uint64, count int) iter.Seq[File] {
	encodings := []struct {
		name   string
		encode func(text string) string
	}{
		{"UTF-8", func(text string) string { return text }},
		{"UTF-8 with a mark", func(text string) string { return mark + text }},
		{"UTF-16LE", func(text string) string { return inUTF16(text, binary.LittleEndian) }},
		{"UTF-16BE", func(text string) string { return inUTF16(text, binary.BigEndian) }},
	}

	return func(yield func(File) bool) {
		random := rand.New(rand.NewPCG(seed, 0))
		for range count {
			lines := randomLines(random)
			for _, ending := range []string{"\n", "\r\n", "\r", "\r\r\n"} {
				for _, encoding := range encodings {
					file := File{Name: fmt.Sprintf("%s, %q", encoding.name, ending), Lines: lines}
					for _, text := range randomPieces(random, lines, ending) {
						file.Content += encoding.encode(text) // as cat joins files
					}
					if !yield(file) {
						return
					}
				}
			}
		}
	}
}

func randomLines(random *rand.Rand) []string {
	words := []string{"", "a", " b,c ", "é😀", "\u0a0d\u0d0a", "d" + mark}
	lines := make([]string, 2+random.IntN(4))
	for i := range lines {
		lines[i] = words[random.IntN(len(words))]
	}
	return lines
}

// randomPieces returns the texts of files that together have the lines. Some of them are empty.
func randomPieces(random *rand.Rand, lines []string, ending string) []string {
	pieces := []string{""}
	for _, line := range lines {
		for random.IntN(4) == 0 {
			pieces = append(pieces, "")
		}
		pieces[len(pieces)-1] += line + ending
	}

	last := len(pieces) - 1
	switch random.IntN(3) {
	case 0:
		pieces = append(pieces, "")
	case 1:
		if lines[len(lines)-1] != "" { // otherwise that line would disappear
			pieces[last] = strings.TrimSuffix(pieces[last], ending)
		}
	}
	return pieces
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(mark + text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}
