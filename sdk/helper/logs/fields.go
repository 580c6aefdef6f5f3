package logs

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// EncodeFields encodes alternating keys and values as a JSON object. Values that JSON has no
// type for are formatted as by [Text].
func EncodeFields(args []any) []byte {
	var fields [][]byte
	for i := 0; i+1 < len(args); i += 2 {
		fields = append(fields, fmt.Appendf(nil, "%s:%s", encodeValue(fmt.Sprint(args[i])), encodeValue(args[i+1])))
	}
	return fmt.Appendf(nil, "{%s}", bytes.Join(fields, []byte(",")))
}

func encodeValue(v any) []byte {
	switch v.(type) {
	case nil, bool, int, int32, int64, uint, uint32, uint64, float32, float64, json.Number, []any, map[string]any:
		if encoded, err := json.Marshal(v); err == nil {
			return encoded
		}
	}

	encoded, _ := json.Marshal(fmt.Sprint(v)) // strings always encode
	return encoded
}

// DecodeFields returns the keys and values of a JSON object, alternating and in order, up to
// the first error. Numbers have type json.Number, because float64 would round 64-bit IDs.
func DecodeFields(object []byte) (args []any) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	decoder.UseNumber()
	if start, _ := decoder.Token(); start != json.Delim('{') {
		return nil
	}

	for decoder.More() {
		var value any
		key, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			break
		}
		args = append(args, key, value)
	}
	return args
}
