package textutil

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// maxJSONLine is the length at which even a JSON object is split, to bound a reader's memory.
const maxJSONLine = 16 << 20

const jsonSpace = " \t\r\n"

// ReadLine is like r.ReadSlice('\n'), but reads beyond r's buffer if the line may be a JSON
// object, whose parts would be invalid.
func ReadLine(r *bufio.Reader) ([]byte, error) {
	part, err := r.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) || !bytes.HasPrefix(bytes.TrimLeft(part, jsonSpace), []byte("{")) {
		return part, err
	}

	line := bytes.Clone(part)
	for errors.Is(err, bufio.ErrBufferFull) && len(line) < maxJSONLine {
		part, err = r.ReadSlice('\n')
		line = append(line, part...)
	}
	return line, err
}

// JSONLine reports whether line is a JSON object. If so, it returns the object in a form that is
// safe for terminals, with a "worker" field unless worker is empty. An existing field is kept,
// so a line can pass through several processes.
func JSONLine(line, worker string) (object string, ok bool) {
	if !strings.HasPrefix(strings.TrimLeft(line, jsonSpace), "{") {
		return "", false
	}

	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(line), &fields) != nil {
		return "", false
	}

	// Editing the text preserves the order of the fields and the digits of numbers.
	object = strings.TrimRight(line, jsonSpace)
	if worker != "" && fields["worker"] == nil {
		object = strings.TrimSuffix(object, "}")
		if len(fields) > 0 {
			object += ","
		}
		name, _ := json.Marshal(worker) // strings always encode
		object += fmt.Sprintf(`"worker":%s}`, name)
	}

	// Escape would turn these two into invalid JSON.
	object = strings.ReplaceAll(object, "\r", " ")
	object = strings.ToValidUTF8(object, "\uFFFD")
	return Escape(object), true
}
