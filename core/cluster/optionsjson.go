package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"

	"github.com/gdask/gdask/plugins/configjson"
)

// optionsJSON is the encoding of LocalOptions.
type optionsJSON struct {
	LocalOptions

	PoolConfigs []any // each pool's configuration, if plain JSON would change it
}

// encodeOptions serializes the options for another process. It rejects options that are
// valid only in this process.
func encodeOptions(o LocalOptions) ([]byte, error) {
	if name := firstUnserializable("LocalOptions", reflect.ValueOf(o)); name != "" {
		return nil, fmt.Errorf("cluster: %s cannot be serialized for the scheduler process; "+
			"leave it unset, or use cluster.Local", name)
	}

	if s := o.Scheduler.State; s != nil && math.IsInf(s.WorkerSaturation, 1) {
		rules := *s
		rules.WorkerSaturation = math.MaxFloat64 // JSON cannot represent infinity; this is equivalent
		o.Scheduler.State = &rules
	}

	all := optionsJSON{LocalOptions: o}
	for _, p := range o.Pools {
		all.PoolConfigs = append(all.PoolConfigs, configjson.EncodeLossless(p.Config))
	}

	text, err := json.Marshal(all)
	if err != nil {
		return nil, fmt.Errorf("cluster: encoding options for the scheduler process: %w", err)
	}
	return text, nil
}

func decodeOptions(text []byte) (LocalOptions, error) {
	var o optionsJSON
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber() // plugin configurations may contain large integers
	if err := d.Decode(&o); err != nil {
		return LocalOptions{}, fmt.Errorf("cluster: decoding options: %w", err)
	}

	for i, written := range o.PoolConfigs {
		if config, ok := configjson.DecodeLossless(written).(map[string]any); ok {
			o.Pools[i].Config = config
		}
	}
	return o.LocalOptions, nil
}

// firstUnserializable returns the name of the first option that cannot be serialized, such as a
// function, an interface or a struct with unexported fields. It returns "" if there is
// none.
func firstUnserializable(name string, v reflect.Value) string {
	switch v.Kind() {
	case reflect.Func, reflect.Chan, reflect.Interface:
		isData := v.Kind() == reflect.Interface && v.Type().NumMethod() == 0
		if !isData && !v.IsNil() {
			return name
		}
	case reflect.Pointer:
		if !v.IsNil() {
			return firstUnserializable(name, v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			if part := firstUnserializable(name, v.Index(i)); part != "" {
				return part
			}
		}
	case reflect.Map:
		for _, value := range v.Seq2() {
			if part := firstUnserializable(name, value); part != "" {
				return part
			}
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() {
				return name
			}
			if part := firstUnserializable(name+"."+field.Name, value); part != "" {
				return part
			}
		}
	default: // numbers and strings
	}

	return ""
}
