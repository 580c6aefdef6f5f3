package progress

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

var prefixes = []Prefix{{"parse", 10, 10, 2}, {"add", 1000, 450, 0}, {"a-function-with-a-very-long-name", 3, 0, 0}}

func TestBars_EscapeNames(t *testing.T) {
	if lines := Bars([]Prefix{{Name: "a\n\x1b[2J", Total: 1}}, 0, 80, 24); !strings.HasPrefix(lines[0], `a\n\x1b[2J [`) {
		t.Errorf("%q", lines)
	}
}

func TestBars_FitTerminal(t *testing.T) {
	for _, c := range []struct {
		width, height int
		want          string
	}{
		{80, 24, `
parse                      [############################xxxxxx]  10/10, 2 failed
add                        [###############                   ]  450/1000
a-function-with-a-very-lo… [                                  ]  0/3  12s`},
		{60, 24, `
parse                [################xxxx]  10/10, 2 failed
add                  [#########           ]  450/1000
a-function-with-a-v… [                    ]  0/3  12s`},
		{28, 24, `
parse     10/10, 2 failed
add       450/1000
a-functi… 0/3  12s`},
		{60, 2, `
add      [############               ]  450/1000
2 others [################xxxx       ]  10/13, 2 failed  12s`},
	} {
		got := Bars(prefixes, 12*time.Second, c.width, c.height)
		if text := "\n" + strings.Join(got, "\n"); text != c.want {
			t.Errorf("%d columns, %d lines:%s\nwant%s", c.width, c.height, text, c.want)
		}

		for _, line := range got {
			if n := len([]rune(line)); n > c.width {
				t.Errorf("%d columns in a terminal of %d: %q", n, c.width, line)
			}
		}
	}
}

// screen emulates a terminal for the escape sequences that Display uses.
func screen(t *testing.T, output string) string {
	t.Helper()

	lines := []string{""}
	row := 0
	column := 0
	for len(output) > 0 {
		switch {
		case strings.HasPrefix(output, eraseLine):
			lines[row] = lines[row][:column]
			output = output[len(eraseLine):]
		case strings.HasPrefix(output, eraseBelow):
			lines[row] = lines[row][:column]
			output = output[len(eraseBelow):]
			lines = lines[:row+1]
		case output[0] == '\x1b':
			up := int(output[2] - '0')
			if output[1] != '[' || output[3] != 'A' || up > row {
				t.Fatalf("unexpected sequence %q in line %d", output[:4], row)
			}
			row = row - up
			column = 0
			output = output[4:]
		case output[0] == '\n':
			row = row + 1
			column = 0
			if row == len(lines) {
				lines = append(lines, "")
			}
			output = output[1:]
		default:
			lines[row] = lines[row][:column] + output[:1] + lines[row][min(column+1, len(lines[row])):]
			column = column + 1
			output = output[1:]
		}
	}

	return strings.Join(lines, "\n")
}

func TestBars_RedrawInPlace(t *testing.T) {
	var out bytes.Buffer
	start := time.Unix(0, 0)
	d := New(&out, start)
	d.size = func() (int, int) { return 41, 24 }
	d.Show([]Prefix{{"add", 10, 1, 0}, {"mul", 2, 0, 0}}, start.Add(time.Second))

	d.Show([]Prefix{{"add", 10, 2, 0}, {"mul", 2, 0, 0}}, start.Add(time.Second+barInterval/2)) // too early
	if n := strings.Count(out.String(), "add"); n != 1 {
		t.Errorf("%d frames", n)
	}

	_, _ = d.Write([]byte("the program writes a line that is longer\nand hal"))
	_, _ = d.Write([]byte("f a line\n"))
	d.Show([]Prefix{{"add", 10, 10, 0}}, start.Add(2*time.Second))
	_, _ = d.Write([]byte("no end"))
	d.Finish(start.Add(3 * time.Second))

	want := `the program writes a line that is longer
and half a line
no end
add [#######################]  10/10  3s
`
	if got := screen(t, out.String()); got != want {
		t.Errorf("the screen shows\n%s\nwant\n%s", got, want)
	}
}

func TestLines_Throttled(t *testing.T) {
	var out bytes.Buffer
	start := time.Unix(0, 0)
	d := New(&out, start)
	for i := range 200 { // 20 s
		d.Show([]Prefix{{"add", 100, min(i, 100), min(i, 3)}}, start.Add(time.Duration(i)*100*time.Millisecond))
	}
	d.Finish(start.Add(20 * time.Second))

	want := "add 50/100, 3 failed after 5s\nadd 100/100, 3 failed after 10s\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}
