package tests_test

import (
	"go/ast"
	"path"
	"testing"
)

// Network file systems refuse locks in several ways, which only fsutil tells apart.
func TestFileLocks_OnlyInFsutil(t *testing.T) {
	for _, f := range goFiles(t) {
		dir := path.Dir(f.path)
		if f.test() || dir == "sdk/helper/fsutil" || dir == "sdk/helper/testing/testlocks" {
			continue
		}

		for node := range ast.Preorder(f.ast) {
			name, ok := node.(*ast.Ident)
			if ok && (name.Name == "Flock" || name.Name == "FcntlFlock") {
				t.Errorf("%s:%d: use fsutil.TryLock instead of %s", f.path, f.line(name.Pos()), name.Name)
			}
		}
	}
}
