package interpreter

import (
	"bytes"
	"errors"
	"fmt"
	"os"
)

// condaPrefix is the client's conda environment, whose path conda wrote into some of its files.
type condaPrefix struct {
	Prefix string   `json:"prefix"`
	Files  []string `json:"files"`
}

// maxCondaPrefix is the room that conda packages leave for the prefix in their binary files.
const maxCondaPrefix = 255

// relocate changes the prefix in the files under dir to final, which is where dir will be.
func (c *condaPrefix) relocate(dir, final string) error {
	if len(final) > maxCondaPrefix {
		return fmt.Errorf("the path %s has %d bytes, but conda packages allow only %d; set programs.directory to a shorter one",
			final, len(final), maxCondaPrefix)
	}
	if c.Prefix == "" {
		return errors.New("the manifest has an empty conda prefix")
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()

	for _, name := range c.Files {
		if err := replacePrefixInFile(root, name, []byte(c.Prefix), []byte(final)); err != nil {
			return fmt.Errorf("relocate conda environment: %w", err)
		}
	}

	// Packages recognize a conda environment by this directory.
	return root.MkdirAll("conda-meta", 0o700)
}

func replacePrefixInFile(root *os.Root, name string, from, to []byte) error {
	info, err := root.Stat(name)
	if err != nil {
		return err
	}
	content, err := root.ReadFile(name)
	if err != nil {
		return err
	}

	if bytes.IndexByte(content, 0) < 0 {
		content = bytes.ReplaceAll(content, from, to)
	} else {
		replacePrefixInStrings(content, from, to)
	}
	return replaceFile(root, name, content, info.Mode().Perm())
}

// replacePrefixInStrings replaces a prefix in the C strings of a binary file, without moving
// anything else. Conda padded each string with NULs when it replaced a much longer placeholder.
// A string without enough of them only happens to contain the prefix, and stays as it is.
func replacePrefixInStrings(content, from, to []byte) {
	for {
		start := bytes.Index(content, from)
		if start < 0 {
			return
		}
		content = content[start:]

		length := bytes.IndexByte(content, 0)
		if length < 0 {
			return
		}

		// The string, its padding and its terminator.
		room := len(content) - len(bytes.TrimLeft(content[length:], "\x00"))
		if replaced := bytes.ReplaceAll(content[:length], from, to); len(replaced) < room {
			clear(content[:length])
			copy(content, replaced)
		}
		content = content[room:]
	}
}
