package units

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1B": 1, "2k": 2000, "2 kB": 2000, "1M": 1e6, "3MB": 3e6, "1G": 1e9, "1.5GB": 15e8, "1T": 1e12, "1PB": 1e15,
		"1Ki": 1024, "1kib": 1024, "2MiB": 2 << 20, "1GI": 1 << 30, "1TiB": 1 << 40, "1PiB": 1 << 50, "MiB": 1 << 20,
		"5e3": 5000, " 1 0 0 MB ": 1e8, "b": 1, "12.": 12,
		"2,5 GB": 25e8, "16G": 16e9, "512 megabytes": 512e6, "64 mebibytes": 64 << 20, "1024 bytes": 1024, "100Ki": 100 << 10,
		"1Ei": 1 << 60, "1E": 1e18, "1E3": 1000, "2 exabytes": 2e18, "512m": 512e6, "128974848000m": 128974848, "1717986918400m": 1717986918,
		"2\u00a0GiB": 2 << 30, "1\u202f024 kB": 1024e3, "１６ＧｉＢ": 16 << 30, `"2GiB"`: 2 << 30, "1_000_000": 1e6, "1,000,000 kB": 1e9,
		"1.000.000": 1e6, "1.500 GB": 15e8, "0,125 GB": 125e6, "0x10": 16, "0b": 0, "0b11": 3, "010": 10, "0.29 GB": 290e6,
		"9007199254740993": 9007199254740993, "9223372036854775807": math.MaxInt64, "\ufeff1GiB\r\n": 1 << 30,
	} {
		if got, err := ParseBytes(text); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}

	for text, reason := range map[string]string{
		"": "must be a number with a unit", "abc": `unknown unit "abc"`, "1XiB": `unknown unit "XiB"`, "-1": "out of range", "1e300": "out of range",
		"1..2": "must be a number with a unit", "0x": "unknown unit", "9PB9": "must be a number with a unit", "nan": "unknown unit",
		"1,000 MB": "either 1000 or 1\n", "2,500GB": "either 2500 or 2.5\n", "100 Mbit": "not bits", "100Mbps": "not bits", "8EiB": "out of range",
		"9223372036854775808": "out of range", "−1 GB": "out of range", "1 GB 5 MB": "must be a number with a unit", "1,5,5 GB": "must be a number with a unit",
	} {
		if got, err := ParseBytes(text); err == nil || !strings.Contains(err.Error()+"\n", reason) {
			t.Errorf("%q: %d, %v; want %q", text, got, err, reason)
		}
	}
}

func TestFormatBytes(t *testing.T) {
	for n, want := range map[int64]string{
		0:       "0 B",
		900:     "900 B",
		1000:    "0.98 kiB",
		1 << 30: "1.00 GiB",
		3 << 29: "1.50 GiB",
		1 << 40: "1.00 TiB",
	} {
		if got := FormatBytes(n); got != want {
			t.Errorf("%d: %q, want %q", n, got, want)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "5": 5 * time.Second, "1.5": 1500 * time.Millisecond, "30s": 30 * time.Second, "500ms": 500 * time.Millisecond,
		"10us": 10 * time.Microsecond, "7ns": 7, "2m": 2 * time.Minute, "5 minutes": 5 * time.Minute, "1 hour": time.Hour,
		"1h": time.Hour, "2 Days": 48 * time.Hour, "1w": 168 * time.Hour, "0 seconds": 0, "s": time.Second, "1e3 ms": time.Second,
		"1h30m": 90 * time.Minute, "10 milliseconds": 10 * time.Millisecond, "3 secs": 3 * time.Second,
		"1h 30m": 90 * time.Minute, "1 h 30 min": 90 * time.Minute, "1 hour 30 minutes": 90 * time.Minute, "1 hour and 30 minutes": 90 * time.Minute,
		"1 hour, 2 minutes, and 3 seconds": 3723 * time.Second, "1h,30m": 90 * time.Minute, "01:30:00": 90 * time.Minute, "0:00:00.5": time.Second / 2,
		"100:00:00": 100 * time.Hour, "1-12:00:00": 36 * time.Hour, "1-12": 36 * time.Hour, "2-1:30": 49*time.Hour + 30*time.Minute,
		"1 day, 2:03:04": 26*time.Hour + 184*time.Second, "2 days, 0:00:00.000005": 48*time.Hour + 5*time.Microsecond, "0 days 01:30:00": 90 * time.Minute,
		"90 seconds": 90 * time.Second, "PT1H30M": 90 * time.Minute, "P1DT2H": 26 * time.Hour, "P2W": 336 * time.Hour, "pt0,5s": time.Second / 2,
		"1,5h": 90 * time.Minute, "1M": time.Minute, "2 hrs": 2 * time.Hour, "5μs": 5000, "5µs": 5000, "20 msecs": 20 * time.Millisecond, "1.5h30m": 2 * time.Hour,
		"0x10": 16 * time.Second, "010": 10 * time.Second, "1\u00a0000 ms": time.Second, "1e-3s": time.Millisecond, "9223372036854775807ns": math.MaxInt64,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}

	for text, reason := range map[string]string{
		"": "such as 30s", "fast": `unknown unit "fast"`, "1 fortnight": "unknown unit", "-3s": "out of range", "1e300w": "out of range",
		"1..2s": "such as 30s", "ss": "unknown unit", "5 mss": "unknown unit", "5 hs": "unknown unit",
		"1:30": "either 1h30m or 1m30s\n", "1:75:00": "such as 30s", "1h30": "such as 30s", "1h 5 fast": `unknown unit "fast"`, "1h-30m": "out of range",
		"P1M": "months and years", "P1YT1H": "months and years",
		"1 month": "months and years", "2 years": "months and years", "P": "such as 30s", "P1": "such as 30s",
		"PT": "unknown unit", "1,000 ms": "either 1000 or 1\n", "3000000h": "out of range", "2562047h 48m": "out of range", "-1 day, 23:59:59": "out of range",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error()+"\n", reason) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, reason)
		}
	}
}

func TestParseSlurmTime(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30":         30 * time.Minute,
		"90:00":      90 * time.Minute,
		"1:30":       90 * time.Second,
		"04:00:00":   4 * time.Hour,
		"100:00:01":  100*time.Hour + time.Second,
		"1-12":       36 * time.Hour,
		"1-12:30":    36*time.Hour + 30*time.Minute,
		"1-12:00:05": 36*time.Hour + 5*time.Second,
		"0-0:10":     10 * time.Minute,
		"UNLIMITED":  0,
		"infinite":   0,
	} {
		if got, ok := ParseSlurmTime(text); !ok || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, ok, want)
		}
	}

	for _, text := range []string{"", "4h", "1:2:3:4", "-1", "1-", "1-2-3", "n/a", "1:", "99999999999999999999"} {
		if got, ok := ParseSlurmTime(text); ok {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestParseInt(t *testing.T) {
	for text, want := range map[string]int64{
		"4": 4, " 4\n": 4, "+4": 4, "-4": -4, "−4": -4, "4.0": 4, "4,0": 4, "1e3": 1000, "1.00E+03": 1000, "1,000E+03": 1000, "1.5e1": 15, "0": 0, "-0": 0,
		"1_000_000": 1e6, "1,000,000": 1e6, "1.000.000": 1e6, "1'000'000": 1e6, "1’000": 1000, "1 000 000": 1e6, "1\u00a0000": 1000, "1\u202f000": 1000,
		"1\u2009000": 1000, "10,00,000": 1e6, "1,000.0": 1000, "1.000,0": 1000, "1000.000": 1000, "0.000": 0, "1_0": 10, "0x10": 16, "0X1f": 31, "-0x10": -16,
		"0o17": 15, "0b11": 3, "007": 7, "08": 8, "09": 9, "４２": 42, `"4"`: 4, "'4": 4, "\ufeff4\u200b": 4,
		"9223372036854775807": math.MaxInt64, "-9223372036854775808": math.MinInt64, "900719925474099.3e1": 9007199254740993,
	} {
		if got, err := ParseInt(text); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}

	for text, reason := range map[string]string{
		"1,000": "either 1000 or 1\n", "1.000": "either 1000 or 1\n", "-2.500": "either 2500 or 2.5\n",
		"010": "10, or 8 if read as octal", "0017": "17, or 15 if read as octal",
		"": "invalid integer", "2.5": "invalid integer", "four": "invalid integer", "1 2": "invalid integer", "1,2,3": "invalid integer",
		"1__0": "invalid integer", "_1": "invalid integer", "0x": "invalid integer", "inf": "invalid integer", "1,000.000.000": "invalid integer",
		"- 1,000": "invalid integer", "1/2": "invalid integer", "9223372036854775808": "out of range", "1e19": "out of range",
	} {
		if got, err := ParseInt(text); err == nil || !strings.Contains(err.Error()+"\n", reason) {
			t.Errorf("%q: %d, %v; want %q", text, got, err, reason)
		}
	}
}

func TestParseNumber(t *testing.T) {
	for text, want := range map[string]float64{
		"1.5": 1.5, "1,5": 1.5, ".5": 0.5, ",5": 0.5, "5.": 5, "1.000": 1, "0,125": 0.125, "-1e-3": -0.001, "1,234.5": 1234.5, "1.234,5": 1234.5,
		"1 234,567": 1234.567, "1_000.5": 1000.5, "0x10": 16, "inf": math.Inf(1), ".inf": math.Inf(1), "-.Inf": math.Inf(-1), "+infinity": math.Inf(1),
		"∞": math.Inf(1), "010.5": 10.5,
	} {
		if got, err := ParseNumber(text); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}

	for text, reason := range map[string]string{
		"":      "invalid number",
		"nan":   "invalid number",
		".nan":  "invalid number",
		"50%":   "invalid number",
		".":     "invalid number",
		"1.2.3": "invalid number",
		"1,000": "either 1000 or 1\n",
		"010":   "octal",
		"1e999": "out of range",
	} {
		if got, err := ParseNumber(text); err == nil || !strings.Contains(err.Error()+"\n", reason) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, reason)
		}
	}
}

func TestParseFraction(t *testing.T) {
	for text, want := range map[string]float64{
		"0.6":    0.6,
		"0,6":    0.6,
		"60%":    0.6,
		"12.5 %": 0.125,
		"60％":    0.6,
		"100%":   1,
		"1":      1,
	} {
		if got, err := ParseFraction(text); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}

	for text, reason := range map[string]string{"%": "invalid percentage", "x%": "invalid percentage", "x": "invalid number"} {
		if got, err := ParseFraction(text); err == nil || !strings.Contains(err.Error()+"\n", reason) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, reason)
		}
	}
}

func FuzzParseBytes(f *testing.F) {
	for _, s := range []string{"1GiB", "MiB", "1e9", "", "abc", "-1", ". B", "1,000,000 kB", "0x10", "128974848000m"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		if n, err := ParseBytes(s); err == nil && n < 0 {
			t.Errorf("ParseBytes(%q) = %d", s, n)
		}
	})
}

func FuzzParseDuration(f *testing.F) {
	for _, s := range []string{"5 minutes", "1h30m", "1e3us", "", "w", "-1s", "9223372036854775807ns", "1 day, 2:03:04", "1-12", "PT1H30M", "1h, 5m"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		if d, err := ParseDuration(s); err == nil && d < 0 {
			t.Errorf("ParseDuration(%q) = %v", s, d)
		}
	})
}

// FuzzParseInt checks that ParseInt never returns a different number than the standard library.
func FuzzParseInt(f *testing.F) {
	for _, s := range []string{"4", "1,000", "010", "1_000", "1e3", "0x10", "1.000.000", "-0", "−4"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		n, err := ParseInt(s)
		if want, goErr := strconv.ParseInt(s, 10, 64); err == nil && goErr == nil && n != want {
			t.Errorf("ParseInt(%q) = %d, want %d", s, n, want)
		}
		if again, err2 := ParseInt(strconv.FormatInt(n, 10)); err2 != nil || again != n {
			t.Errorf("ParseInt of %d = %d, %v", n, again, err2)
		}
	})
}

// FuzzParseNumber checks that ParseNumber never returns a different number than the
// standard library.
func FuzzParseNumber(f *testing.F) {
	for _, s := range []string{"1.5", "1,5", ".5", "5.", "inf", "nan", "1e-3", "1.234,5", "0x1p-2"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		x, err := ParseNumber(s)
		if want, goErr := strconv.ParseFloat(s, 64); (err == nil && goErr == nil && x != want) || math.IsNaN(x) {
			t.Errorf("ParseNumber(%q) = %v, want %v", s, x, want)
		}
	})
}

func FuzzParseSlurmTime(f *testing.F) {
	for _, s := range []string{"30", "1-12:00:00", "9999999:00:00", "99999-9999999"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, text string) {
		limit, ok := ParseSlurmTime(text)
		if ok && (limit < 0 || limit%time.Second != 0) { // signs of an overflow
			t.Errorf("ParseSlurmTime(%q) = %v", text, limit)
		}
	})
}
