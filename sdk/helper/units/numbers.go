package units

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// ParseInt parses an integer in the formats used by people and spreadsheets, such as
// 1000, 1 000, 1'000, 1_000, 1e3, 1000.0 and 0x3E8. For ambiguous input such as 1,000 or
// 010, it returns an error that gives both interpretations.
func ParseInt(text string) (int64, error) {
	s := textutil.CleanInput(text)
	if err := octal(text, s); err != nil {
		return 0, err
	}
	if m := threeDigits().FindStringSubmatch(s); m != nil {
		return 0, ambiguous(text, m)
	}

	n, err := exact(text, s)
	switch {
	case errors.Is(err, errNoNumber) || (err == nil && !n.IsInt()):
		return 0, fmt.Errorf("invalid integer %q: use only digits, such as 4", text)
	case err != nil:
		return 0, err
	case !n.Num().IsInt64():
		return 0, fmt.Errorf("integer %q is out of range: must be between %d and %d", text, math.MinInt64, math.MaxInt64)
	}

	return n.Num().Int64(), nil
}

// ParseNumber parses a number in the formats of [ParseInt], with a period or comma as the
// decimal separator. It also accepts inf, .inf and infinity.
func ParseNumber(text string) (float64, error) {
	s := textutil.CleanInput(text)
	if err := octal(text, s); err != nil {
		return 0, err
	}
	if infinite().MatchString(s) {
		return math.Inf(1 - 2*strings.Count(s, "-")), nil
	}

	digits, err := plain(text, s)
	if errors.Is(err, errNoNumber) {
		return 0, fmt.Errorf("invalid number %q: use digits, such as 1.5", text)
	}
	if err != nil {
		return 0, err
	}

	f, err := strconv.ParseFloat(digits, 64)
	if err != nil {
		return 0, fmt.Errorf("number %q is out of range: must be between -1.7e308 and 1.7e308, or inf", text)
	}
	return f, nil
}

// ParseFraction parses either a number, as [ParseNumber] does, or a percentage. For
// example, 50% yields 0.5.
func ParseFraction(text string) (float64, error) {
	number, percent := strings.CutSuffix(textutil.CleanInput(text), "%")
	if !percent {
		return ParseNumber(text)
	}

	f, err := ParseNumber(number)
	if err != nil {
		return 0, fmt.Errorf("invalid percentage %q: use digits, such as 50%%", text)
	}
	return f / 100, nil
}

var (
	infinite    = lazyregexp.New(`(?i)^[-+]?(\.?inf|infinity|∞)$`)
	otherBase   = lazyregexp.New(`(?i)^[-+]?0(x[0-9a-f_]+|o[0-7_]+|b[01_]+)$`)
	leadingZero = lazyregexp.New(`^[-+]?0+([1-7][0-7]+)$`)

	// threeDigits matches a number whose period or comma could be either a thousands
	// separator or a decimal separator.
	threeDigits = lazyregexp.New(`^[-+]?([1-9][0-9]{0,2})([.,])([0-9]{3})$`)

	// decimal matches a sign, digits with separators, and an exponent.
	decimal = lazyregexp.New(`(?i)^([-+]?)(` + strings.Join([]string{
		`[0-9]+[.,]?[0-9]*|[.,][0-9]+`,
		`[0-9]{1,3}(?:[ '][0-9]{3})+(?:[.,][0-9]*)?`,
		`[0-9]{1,3}(?:,[0-9]{3})+(?:\.[0-9]*)?`,
		`[0-9]{1,3}(?:\.[0-9]{3})+(?:,[0-9]*)?`,
		`[0-9]{1,2}(?:,[0-9]{2})+,[0-9]{3}(?:\.[0-9]*)?`, // Indian grouping: 10,00,000 is one million
		`[0-9]+(?:_[0-9]+)+(?:[.,][0-9]*)?`,
	}, "|") + `)(e[-+]?[0-9]{1,3})?$`)
)

// maxNumber is the maximum length of a number in bytes. Package big takes quadratic time to parse one.
const maxNumber = 1000

var errNoNumber = errors.New("not a number")

// plain normalizes a number for package strconv, with a decimal point and no thousands
// separators. text is the original input, for error messages, and s is the result of
// textutil.CleanInput.
func plain(text, s string) (string, error) {
	if len(s) > maxNumber {
		return "", fmt.Errorf("invalid number: it has %d bytes, but the limit is %d", len(s), maxNumber)
	}

	if otherBase().MatchString(s) {
		if n, ok := new(big.Int).SetString(strings.TrimPrefix(s, "+"), 0); ok {
			return n.String(), nil
		}
	}

	if m := threeDigits().FindStringSubmatch(s); m != nil && m[2] == "," {
		return "", ambiguous(text, m)
	}

	m := decimal().FindStringSubmatch(s)
	if m == nil {
		return "", errNoNumber
	}

	whole := m[2]
	fraction := ""
	if i := strings.LastIndexAny(whole, ".,"); i >= 0 && strings.Count(whole, whole[i:i+1]) == 1 {
		whole, fraction = whole[:i], whole[i+1:]
	}

	whole = strings.NewReplacer(" ", "", "'", "", "_", "", ",", "", ".", "").Replace(whole)
	return m[1] + "0" + whole + "." + fraction + "0" + m[3], nil
}

// exact parses a number without floating-point rounding.
func exact(text, s string) (*big.Rat, error) {
	digits, err := plain(text, s)
	if err != nil {
		return nil, err
	}

	n, ok := new(big.Rat).SetString(digits)
	if !ok {
		return nil, errNoNumber
	}
	return n, nil
}

// ambiguous returns the error for a number that matches threeDigits.
func ambiguous(text string, m []string) error {
	fraction := strings.TrimRight(m[1]+"."+m[3], "0")
	return fmt.Errorf("ambiguous number %q: use either %s or %s", text, m[1]+m[3], strings.TrimSuffix(fraction, "."))
}

// octal rejects numbers such as 010, which people read as 10 but many YAML parsers read as 8.
func octal(text, s string) error {
	m := leadingZero().FindStringSubmatch(s)
	if m == nil || len(s) > maxNumber {
		return nil
	}
	n, _ := new(big.Int).SetString(m[1], 8)
	return fmt.Errorf("ambiguous number %q: could be %s, or %d if read as octal; remove the leading 0", text, m[1], n)
}
