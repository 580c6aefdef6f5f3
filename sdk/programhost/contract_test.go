package programhost

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func contractPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("CONTRACT.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// contractExample matches an example message in CONTRACT.md: its type, its bytes and
// their JSON equivalent.
var contractExample = regexp.MustCompile("(?s)<!-- (\\w+) -->\n```\n(.*?)```\n```json\n(.*?)```")

// The examples must match what a worker reads and sends, byte for byte.
func TestContract_ExamplesDecode(t *testing.T) {
	examples := contractExample.FindAllStringSubmatch(contractPage(t), -1)
	if len(examples) < 4 {
		t.Fatalf("found %d examples", len(examples))
	}

	for _, e := range examples {
		if e[1] == "SharedMemory" { // requires a file descriptor
			continue
		}

		data := exampleBytes(t, e[2])
		var m wire.Body = &ToHost{}
		if e[1] == "ToWorker" {
			m = &ToWorker{}
		}
		receive(t, data, m)

		want := compactJSON(t, e[3])
		if got := firstFrame(t, data); got != want {
			t.Errorf("the bytes say\n%s\nand the page\n%s", got, want)
		}

		// This round trip drops any field that the Go type does not have.
		if got := firstFrame(t, sent(t, m)); got != want {
			t.Errorf("the worker understands\n%s\nand the page says\n%s", got, want)
		}
		if w, ok := m.(*ToWorker); ok && len(w.Values) > 0 {
			checkExampleArray(t, w)
		}
	}
}

// exampleBytes parses an example's hex dump, ignoring the annotations at the ends of lines.
func exampleBytes(t *testing.T, text string) (data []byte) {
	t.Helper()

	for line := range strings.Lines(text) {
		numbers, _, _ := strings.Cut(line, "   ")
		b, err := hex.DecodeString(strings.Join(strings.Fields(numbers), ""))
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		data = append(data, b...)
	}
	return data
}

func checkExampleArray(t *testing.T, m *ToWorker) {
	t.Helper()
	if v, err := task.DecodeValue(m.Values[0].Value, nil); err != nil || fmt.Sprintf("%T%v", v, v) != "[][]int64[[1 2]]" {
		t.Errorf("the array is %#v, %v", v, err)
	}
}

// receive reads one message and fails the test if any bytes remain.
func receive(t *testing.T, data []byte, m wire.Body) {
	t.Helper()

	a, b := net.Pipe()
	go func() {
		_, _ = a.Write(data)
		_ = a.Close()
	}()

	c := wire.NewPlainConn(b, wire.Settings{})
	defer c.Close()

	if err := c.RecvValue(m); err != nil {
		t.Fatal(err)
	}
	if err := c.RecvValue(&ToHost{}); err == nil {
		t.Error("bytes are left over")
	}
}

func sent(t *testing.T, m any) []byte {
	t.Helper()

	a, b := net.Pipe()
	c := wire.NewPlainConn(a, wire.Settings{})
	go func() {
		if err := c.SendValue(m); err != nil {
			t.Error(err)
		}
		_ = c.Close()
	}()

	data, err := io.ReadAll(b)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// firstFrame returns frame 0 of a message as JSON.
func firstFrame(t *testing.T, data []byte) string {
	t.Helper()

	start := 16 + 8*binary.LittleEndian.Uint64(data[8:])
	var text bytes.Buffer
	if _, err := msgp.UnmarshalAsJSON(&text, data[start:start+binary.LittleEndian.Uint64(data[16:])]); err != nil {
		t.Fatal(err)
	}
	return compactJSON(t, text.String())
}

func compactJSON(t *testing.T, text string) string {
	t.Helper()
	var out bytes.Buffer
	if err := json.Compact(&out, []byte(text)); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return out.String()
}

func TestContract_CoversAllFields(t *testing.T) {
	page := contractPage(t)
	words := []string{
		SocketEnv, TokenEnv, ControlConnection, WorkConnection, Failed, Reschedule, NotBegun, Seceded,
	}
	for _, m := range []any{
		ToHost{}, ToWorker{}, Hello{}, Function{}, Welcome{}, Run{}, Input{}, Result{},
		Failure{}, Value{}, Cancel{}, Request{}, Answer{}, Stop{}, Gather{},
	} {
		for f := range reflect.TypeOf(m).Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("msg"), ",")
			words = append(words, name)
		}
	}

	for _, w := range words {
		if !strings.Contains(page, "`"+w+"`") {
			t.Errorf("CONTRACT.md does not mention `%s`", w)
		}
	}
	if want := fmt.Sprintf("This page describes version %d.", Version); !strings.Contains(page, want) {
		t.Errorf("CONTRACT.md does not say: %s", want)
	}
}

var (
	operationConstant = regexp.MustCompile(`(?m)^\tOp\w+ += "(.+?)"`)
	exampleOfRequest  = regexp.MustCompile("(?s)\n```json\n(.*?)```")
)

// Each operation must have its own section, with an example whose fields are all documented.
func TestContract_CoversAllOperations(t *testing.T) {
	source, err := os.ReadFile("operations.go")
	if err != nil {
		t.Fatal(err)
	}

	var operations, described []string
	for _, m := range operationConstant.FindAllSubmatch(source, -1) {
		operations = append(operations, string(m[1]))
	}

	for _, section := range strings.Split(contractPage(t), "\n#### `")[1:] {
		op, text, _ := strings.Cut(section, "`\n")
		text, _, _ = strings.Cut(text, "\n## ")
		described = append(described, op)

		var request struct {
			ID   *uint64
			Op   string
			Run  uint64
			Body any
		}

		example := exampleOfRequest.FindStringSubmatch(text)
		if example == nil {
			t.Errorf("%s has no example", op)
			continue
		}

		d := json.NewDecoder(strings.NewReader(example[1]))
		d.DisallowUnknownFields()

		if err := d.Decode(&request); err != nil || request.Op != op || request.ID == nil {
			t.Errorf("the example of %s is %+v, %v", op, request, err)
			continue
		}

		fields, _ := request.Body.(map[string]any)
		for name := range fields {
			if !strings.Contains(text, "\n| `"+name+"` | ") {
				t.Errorf("%s: the field %s is not explained", op, name)
			}
		}

		var response struct {
			ID   uint64
			Body any
		}
		if err := d.Decode(&response); *request.ID != 0 && (err != nil || response.ID != *request.ID) {
			t.Errorf("%s: the answer is %+v, %v", op, response, err)
		}
	}

	slices.Sort(operations)
	slices.Sort(described)
	if len(operations) == 0 || !slices.Equal(operations, described) {
		t.Errorf("CONTRACT.md describes the operations\n%q, and operations.go has\n%q", described, operations)
	}
}
