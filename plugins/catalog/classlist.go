package catalog

import (
	"fmt"
	"strings"
)

// maxClassList is the length in bytes beyond which a scheduler rejects a worker's class.
const maxClassList = 1000

// CheckClassList returns an error if no worker could register with a comma-separated list of
// classes. Call it first: each unknown name starts Python, and later errors quote the whole list.
func CheckClassList(list string) error {
	if len(list) <= maxClassList {
		return nil
	}
	return fmt.Errorf("the list of %d worker classes that starts with %.60q takes %d bytes, and the limit is %d; "+
		"name fewer classes", strings.Count(list, ",")+1, list, len(list), maxClassList)
}
