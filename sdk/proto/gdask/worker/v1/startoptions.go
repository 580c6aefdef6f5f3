package workerv1

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/worker"
)

// otherOptions is the content of options_json: the options that have no dedicated field.
type otherOptions struct {
	worker.Options

	// BinaryEnvironment holds the NAME=VALUE entries that are not valid UTF-8, which a
	// protobuf string must be.
	BinaryEnvironment [][]byte       `json:"binary_environment,omitempty"`
	SchedulerFile     string         `json:"scheduler_file,omitempty"`
	Lifetime          time.Duration  `json:"lifetime,omitempty"`
	StopsAt           time.Time      `json:"stops_at,omitzero"`
	PauseTimeout      time.Duration  `json:"pause_timeout,omitempty"`
	Layers            []worker.Layer `json:"layers,omitempty"`
}

// NewStartRequest returns the request that starts a worker with the given options. It
// omits NannyListen, which only the process that starts the nanny needs.
func NewStartRequest(o worker.StartOptions) (*StartRequest, error) {
	others := otherOptions{
		Options:       o.Options,
		SchedulerFile: o.SchedulerFile,
		Lifetime:      o.Lifetime,
		StopsAt:       o.StopsAt,
		PauseTimeout:  o.PauseTimeout,
		Layers:        o.Layers,
	}

	environment := maps.Clone(o.Environment)
	for name, value := range o.Environment {
		if entry := name + "=" + value; !utf8.ValidString(entry) {
			delete(environment, name)
			others.BinaryEnvironment = append(others.BinaryEnvironment, []byte(entry))
		}
	}

	others.Resources = nil
	others.LocalDirectory = ""
	others.DashboardAddress = ""
	others.DeathTimeout = 0
	others.Memory = nil

	options, err := json.Marshal(others)
	if err != nil {
		return nil, fmt.Errorf("encode options for worker %s: %w", o.Name, err)
	}

	return &StartRequest{
		Scheduler:        o.Scheduler,
		Name:             o.Name,
		Nthreads:         int32(o.NThreads),
		MemoryLimit:      o.MemoryLimit,
		Resources:        o.Resources,
		LocalDirectory:   o.LocalDirectory,
		ListenAddress:    o.ListenAddress,
		ContactAddress:   o.ContactAddress,
		DashboardAddress: o.DashboardAddress,
		DeathTimeoutMs:   o.DeathTimeout.Milliseconds(),
		Nanny:            o.Nanny,
		Memory:           newMemory(o.Memory),
		OptionsJson:      options,
		Program:          o.Program,
		Pool:             o.Pool,
		Index:            int32(o.Index),
		Environment:      environment,
	}, nil
}

// StartOptions returns the options in the request.
func (x *StartRequest) StartOptions() (worker.StartOptions, error) {
	o := worker.StartOptions{
		Scheduler:      x.Scheduler,
		Name:           x.Name,
		NThreads:       max(1, int(x.Nthreads)),
		MemoryLimit:    x.MemoryLimit,
		ListenAddress:  x.ListenAddress,
		ContactAddress: x.ContactAddress,
		Nanny:          x.Nanny,
		Program:        x.Program,
		Pool:           x.Pool,
		Index:          int(x.Index),
		Environment:    maps.Clone(x.Environment),
		Options: worker.Options{
			Resources:        x.Resources,
			LocalDirectory:   x.LocalDirectory,
			DashboardAddress: x.DashboardAddress,
			DeathTimeout:     time.Duration(x.DeathTimeoutMs) * time.Millisecond,
			Memory:           x.Memory.options(),
		},
	}

	if len(x.OptionsJson) == 0 {
		return o, nil
	}

	others := otherOptions{Options: o.Options}
	if err := json.Unmarshal(x.OptionsJson, &others); err != nil {
		return o, fmt.Errorf("decode options_json for worker %s: %w", o.Name, err)
	}

	o.Options = others.Options
	o.SchedulerFile = others.SchedulerFile
	o.Lifetime = others.Lifetime
	o.StopsAt = others.StopsAt
	o.PauseTimeout = others.PauseTimeout
	o.Layers = others.Layers

	for _, entry := range others.BinaryEnvironment {
		if o.Environment == nil {
			o.Environment = map[string]string{}
		}
		name, value, _ := strings.Cut(string(entry), "=")
		o.Environment[name] = value
	}

	return o, nil
}

func newMemory(m *worker.Memory) *Memory {
	if m == nil {
		return nil
	}

	x := &Memory{
		Target:            m.Target,
		Spill:             m.Spill,
		Pause:             m.Pause,
		Terminate:         m.Terminate,
		Transfer:          m.Transfer,
		MaxSpill:          m.MaxSpill,
		SpillCompression:  m.Compression,
		MonitorIntervalMs: m.Interval.Milliseconds(),
	}

	if strings.EqualFold(m.Compression, "always") { // the contract's field has no such value
		x.SpillCompression = "auto"
		x.AlwaysCompress = true
	}
	return x
}

func (x *Memory) options() *worker.Memory {
	if x == nil {
		return nil
	}

	m := &worker.Memory{
		Target:      x.Target,
		Spill:       x.Spill,
		Pause:       x.Pause,
		Terminate:   x.Terminate,
		Transfer:    x.Transfer,
		MaxSpill:    x.MaxSpill,
		Compression: x.SpillCompression,
		Interval:    time.Duration(x.MonitorIntervalMs) * time.Millisecond,
	}

	if x.AlwaysCompress {
		m.Compression = "always"
	}
	return m
}
