package main

import (
	"fmt"
	"os"

	"go.yaml.in/yaml/v3"

	"github.com/gdask/gdask/core/cluster"
)

// readOptions reads cluster options from a YAML file. The file uses the gdask command's
// configuration keys, so the command accepts it too.
func readOptions(path string) (cluster.LocalOptions, error) {
	var keys struct {
		WorkerClass string `yaml:"worker-class"`
		Cluster     struct {
			Workers int `yaml:"n-workers"`
			Threads int `yaml:"threads-per-worker"`
		}
	}

	file, err := os.Open(path)
	if err != nil {
		return cluster.LocalOptions{}, err
	}
	defer file.Close()

	in := yaml.NewDecoder(file)
	in.KnownFields(true) // reject keys that this program would ignore
	if err := in.Decode(&keys); err != nil {
		return cluster.LocalOptions{}, fmt.Errorf("%s: %w", path, err)
	}

	return cluster.LocalOptions{
		WorkerClass: keys.WorkerClass,
		Workers:     keys.Cluster.Workers,
		Threads:     keys.Cluster.Threads,
	}, nil
}
