package units

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// ParseBytes parses a byte size: a number with an optional unit. Valid units are B; k, M,
// G, T, P and E (powers of 1000); and Ki to Ei (powers of 1024), each with or without a
// trailing B or spelled out. Case and whitespace are ignored, and a unit without a number
// means one of that unit. Negative sizes and empty strings are errors.
func ParseBytes(text string) (int64, error) {
	number, unit := split(strings.ReplaceAll(textutil.CleanInput(text), " ", ""))
	n, err := exact(text, number)
	if errors.Is(err, errNoNumber) {
		return 0, fmt.Errorf("invalid size %q: must be a number with a unit, such as 1GiB", text)
	}
	if err != nil {
		return 0, err
	}

	factor, ok := byteUnit(unit)
	switch {
	case ok:
		n.Mul(n, factor)
	case strings.Contains(strings.ToLower(unit), "bit") || strings.HasSuffix(unit, "bps"):
		return 0, fmt.Errorf("invalid size %q: must be in bytes, not bits; for example, use 1MB instead of 8Mbit", text)
	default:
		return 0, fmt.Errorf("invalid size %q: unknown unit %q; "+
			"use B, kB, MB, GB, TB, PB, EB, KiB, MiB, GiB, TiB, PiB or EiB", text, unit)
	}

	if unit == "m" && n.Cmp(petabyte) >= 0 { // too large for megabytes, so these are Kubernetes millibytes
		n.Quo(n, big.NewRat(1e9, 1))
	}

	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if n.Sign() < 0 || !whole.IsInt64() {
		return 0, fmt.Errorf("size %q is out of range: must be between 0 and 8 EiB", text)
	}
	return whole.Int64(), nil
}

var petabyte = big.NewRat(1e15, 1)

// split separates a number from its unit. If there is only a unit, the number is 1.
func split(s string) (number, unit string) {
	if otherBase().MatchString(s) {
		return s, ""
	}

	number = strings.TrimRightFunc(s, func(r rune) bool { return (r < '0' || r > '9') && r != '.' })
	if number == "" && s != "" {
		return "1", s
	}
	return number, s[len(number):]
}

// shortNames abbreviates unit names, such as kibibytes to kib.
var shortNames = strings.NewReplacer("kilo", "k", "mega", "m", "giga", "g", "tera", "t", "peta", "p", "exa", "e",
	"kibi", "ki", "mebi", "mi", "gibi", "gi", "tebi", "ti", "pebi", "pi", "exbi", "ei", "bytes", "b", "byte", "b")

func byteUnit(name string) (*big.Rat, bool) {
	name = shortNames.Replace(strings.ToLower(name))
	if name == "" || name == "b" {
		return big.NewRat(1, 1), true
	}

	power := strings.IndexByte("kmgtpe", name[0]) + 1
	if power == 0 {
		return nil, false
	}

	switch name[1:] {
	case "", "b":
		return big.NewRat(int64(math.Pow(1000, float64(power))), 1), true
	case "i", "ib":
		return big.NewRat(1<<(10*power), 1), true
	}
	return nil, false
}

// FormatBytes formats a size as Dask does: with two decimal places, switching to the next
// unit at 90% of it.
func FormatBytes(n int64) string {
	for i, u := range []string{"PiB", "TiB", "GiB", "MiB", "kiB"} {
		size := math.Pow(1024, float64(5-i))
		if float64(n) >= size*0.9 {
			return fmt.Sprintf("%.2f %s", float64(n)/size, u)
		}
	}
	return fmt.Sprintf("%d B", n)
}
