package units

import "github.com/gdask/gdask/sdk/helper/lazyregexp"

// amount matches a number with a size unit. It excludes time units, since 5m could mean
// five minutes.
var amount = lazyregexp.New(`^[^A-Za-z]*[0-9][^A-Za-z]*([kKMGTPE]i?B?|[kmgtpe]i?b)$`)

// ParseAmount parses an integer count of bytes or anything else. It accepts the formats
// of [ParseInt], or a number with a [ParseBytes] unit, such as 4k or 64KiB.
func ParseAmount(text string) (int64, error) {
	if amount().MatchString(text) {
		return ParseBytes(text)
	}
	return ParseInt(text)
}
