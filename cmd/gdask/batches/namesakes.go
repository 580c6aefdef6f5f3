package batches

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/batches/connect"
)

// forEachNamesake runs a command that reads the named batches, once for each cluster that has them. The jobs of an
// array, for example, each have a batch of the same name. The results form one JSON array, and the first failure is the exit code.
func (c *command) forEachNamesake(ctx context.Context, names []string, read func() error) error {
	clusters, err := c.session.Namesakes(ctx, names)
	if err != nil {
		return err
	}
	if len(clusters) <= 1 {
		return read()
	}

	if dirs := connect.SubmitDirectories(clusters); len(dirs) > 1 {
		c.notef("warning: this covers the batches named %s from %d directories: %s; to get only one, run this command in its directory",
			strings.Join(names, " and "), len(dirs), strings.Join(dirs, ", "))
	}

	out := c.Out
	defer func() { c.Out = out }()

	all := array{w: out}
	var failure error
	for _, cluster := range clusters {
		var part bytes.Buffer
		if c.json {
			c.Out = &part
		}

		c.session.Use(cluster)
		clear(c.warned)
		err := read()
		if _, isReported := errors.AsType[ExitCode](err); err != nil && !isReported {
			return err
		}
		failure = cmp.Or(failure, err)

		var elements []json.RawMessage
		_ = json.Unmarshal(part.Bytes(), &elements) // it is empty without --json
		for _, element := range elements {
			if err := all.add(element); err != nil {
				return err
			}
		}
	}

	if c.json {
		return cmp.Or(all.close(), failure)
	}
	return failure
}
