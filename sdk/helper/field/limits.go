package field

import (
	"fmt"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// MaxErrors is the number of configuration errors that are reported individually.
const MaxErrors = 20

// MoreErrors returns an error that stands for n errors beyond [MaxErrors].
func MoreErrors(n int) error {
	if n == 1 {
		return fmt.Errorf("%d more error is not shown; fix these first", n)
	}
	return fmt.Errorf("%d more errors are not shown; fix these first", n)
}

var moreErrors = lazyregexp.New(`(?:^|: )(\d{1,9}) more (?:error is|errors are) not shown; fix these first$`)

// CountedErrors returns n if err is from [MoreErrors], and 0 otherwise. It matches the
// message, since the error may come from a plugin's process.
func CountedErrors(err error) (n int) {
	if err == nil {
		return 0
	}

	text := err.Error()
	if m := moreErrors().FindStringSubmatch(text[max(len(text)-maxCountText, 0):]); m != nil {
		n, _ = strconv.Atoi(m[1]) // at most 9 digits
	}
	return n
}

// maxCountText is an upper bound on the length of a match of moreErrors.
const maxCountText = 64
