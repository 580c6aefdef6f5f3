package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
)

func (a *app) salvageCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "salvage SOURCE NEW-DIRECTORY",
		Short: "Copy a damaged journal up to the damage",
		Long: "Copy a scheduler's saved state to a new directory, keeping what precedes the damage in each journal.\n" +
			"SOURCE is the journal that a scheduler refused, a state directory or a batch directory. It is not changed.",
		Args: arguments(2, 2, "a journal or state directory, and a new directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			source, sourceErr := filepath.Abs(args[0])
			target, targetErr := filepath.Abs(args[1])
			if err := errors.Join(sourceErr, targetErr); err != nil {
				return err
			}
			return a.salvage(cmd.Context(), source, target)
		},
	}
}

// salvageSource finds the state or batch directory that path is part of. It returns the paths to copy,
// and the setting that selects such a directory.
func salvageSource(path string) (root string, paths []string, setting string, err error) {
	info, err := os.Stat(path)
	parent := filepath.Dir(path)
	isInStore := filepath.Ext(parent) == ".journal" || filepath.Base(parent) == "journal" || store.Exists(parent)
	if err == nil && !info.IsDir() && isInStore { // a refusal also names the damaged file
		path = parent
	}

	if filepath.Base(path) == "journal" && store.Exists(filepath.Dir(path)) {
		path = filepath.Dir(path)
	}

	directory := filepath.Join(path, "schedulers")
	only := ""
	switch {
	case filepath.Base(filepath.Dir(path)) == "schedulers":
		directory = filepath.Dir(path)
		only = statefile.EntryName(filepath.Base(path))
	case store.Exists(path):
		batchJournal, files, err := store.Files(path)
		requests := filepath.Join(path, "requests")
		if _, err := os.Lstat(requests); err == nil {
			files = append(files, requests)
		}
		return path, append(files, batchJournal), "scheduler.batch-directory", err
	}

	found := false
	files, err := os.ReadDir(directory)
	for _, f := range files {
		name := statefile.EntryName(f.Name())
		isWanted := name != "" && (only == "" || name == only)
		isShared := name == "" && strings.HasSuffix(f.Name(), ".json") // certificates and identities
		if isWanted || isShared {
			paths = append(paths, filepath.Join(directory, f.Name()))
		}
		found = found || isWanted
	}
	if !found {
		err = errors.Join(fmt.Errorf("%s is not a journal, a state directory or a batch directory", path), err)
	}
	return filepath.Dir(directory), paths, "--state-directory", err
}

func (a *app) salvage(ctx context.Context, source, target string) error {
	root, paths, setting, err := salvageSource(source)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(target); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(fmt.Errorf("cannot create %s; name a directory that does not exist yet", target), err)
	}
	for _, path := range paths {
		if journal.IsLocked(path) {
			return fmt.Errorf("a scheduler is using %s; stop it, or name only the damaged journal", path)
		}
		if strings.HasPrefix(target, path+string(filepath.Separator)) {
			return fmt.Errorf("cannot copy %s into itself; name another directory", path)
		}
	}

	partial, err := os.MkdirTemp(filepath.Dir(target), ".salvage-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(partial) }() // gone after the rename

	for _, path := range paths {
		copied := filepath.Join(partial, strings.TrimPrefix(path, root))
		if err := statefile.Copy(path, copied); err != nil {
			return err
		}
		if err := a.salvageCopy(ctx, path, copied); err != nil {
			return fmt.Errorf("salvage %s: %w", path, err)
		}
	}

	if err := os.Rename(partial, target); err != nil {
		return err
	}
	_, err = textutil.SafeFprintf(a.out, "To continue from the copy, set %s to %s\n", setting, target)
	return err
}

// salvageCopy repairs the journal in a copied path, if it has one, and prints the result.
func (a *app) salvageCopy(ctx context.Context, original, path string) error {
	if filepath.Ext(path) == ".batches" && store.Exists(path) {
		path = filepath.Join(path, "journal")
	}
	o := journal.Options{Directory: path, Log: hclog.NewNullLogger(), Batches: filepath.Base(path) == "journal"}
	if !o.Batches && filepath.Ext(path) != ".journal" {
		return nil
	}

	state, lost, err := journal.Salvage(ctx, o, func(s *record.State) []string {
		return store.DropUnreadable(filepath.Dir(path), s)
	})
	if err != nil {
		return err
	}
	if len(lost) == 0 {
		_, err = textutil.SafeFprintf(a.out, "%s: intact\n", original)
		return err
	}

	kept := units.Count(len(state.Tasks()), "task") + " and " + units.Count(len(record.Datasets.All(state)), "dataset")
	effect := "later changes are undone, so tasks may run again and queue items may be delivered again"
	if o.Batches {
		kept = units.Count(len(record.Batches.All(state)), "batch")
		effect = "later batches are gone, and commands that finished later run again"
	}

	_, err = textutil.SafeFprintf(a.out, "%s: damaged\n  kept: the state before the damage, with %s; %s\n", original, kept, effect)
	for _, loss := range lost {
		_, _ = textutil.SafeFprintf(a.out, "  lost: %s\n", loss)
	}
	return err
}
