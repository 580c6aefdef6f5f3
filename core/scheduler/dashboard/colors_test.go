package dashboard

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/state/history"
)

type matrix [3][3]float64

func (m *matrix) times(v [3]float64) (r [3]float64) {
	for i := range m {
		r[i] = m[i][0]*v[0] + m[i][1]*v[1] + m[i][2]*v[2]
	}
	return r
}

// sights simulate color vision deficiencies in linear RGB, following Machado, Oliveira
// and Fernandes (2009).
var sights = map[string]*matrix{
	"normal":       {{1, 0, 0}, {0, 1, 0}, {0, 0, 1}},
	"protanopia":   {{0.152286, 1.052583, -0.204868}, {0.114503, 0.786281, 0.099216}, {-0.003882, -0.048116, 1.051998}},
	"deuteranopia": {{0.367322, 0.860646, -0.227968}, {0.280085, 0.672501, 0.047413}, {-0.011820, 0.042940, 0.968881}},
	"tritanopia":   {{1.255528, -0.076749, -0.178779}, {-0.078411, 0.930809, 0.147602}, {0.004733, 0.691367, 0.303900}},
}

// oklab converts a color to Björn Ottosson's Oklab space, in which a distance of 0.02 is
// just noticeable.
func oklab(color string, sight *matrix) (v [3]float64) {
	for i := range v {
		n, _ := strconv.ParseUint(color[1+2*i:3+2*i], 16, 8)
		v[i] = math.Pow((float64(n)/255+0.055)/1.055, 2.4)
	}

	v = sight.times(v)
	for i := range v {
		v[i] = min(max(v[i], 0), 1)
	}

	v = (&matrix{{0.4122215, 0.5363325, 0.0514460}, {0.2119035, 0.6806995, 0.1073970}, {0.0883025, 0.2817188, 0.6299787}}).times(v)
	v = [3]float64{math.Cbrt(v[0]), math.Cbrt(v[1]), math.Cbrt(v[2])}
	return (&matrix{{0.2104543, 0.7936178, -0.0040720}, {1.9779985, -2.4285922, 0.4505937}, {0.0259040, 0.7827718, -0.8086758}}).times(v)
}

func TestColors_ColorBlindSafe(t *testing.T) {
	colors := append([]string{failedColor}, prefixColors[:]...)
	for name, sight := range sights {
		for i, a := range colors {
			if name != "normal" && i > history.SafeColors {
				break
			}

			for _, b := range colors[:i] {
				x, y := oklab(a, sight), oklab(b, sight)
				if d := math.Hypot(math.Hypot(x[0]-y[0], x[1]-y[1]), x[2]-y[2]); d < 0.1 {
					t.Errorf("%s: %s and %s differ by %.3f", name, a, b, d)
				}
			}
		}
	}
}

func TestColors_MatchPages(t *testing.T) {
	style, err := os.ReadFile("ui/src/style.css")
	if err != nil {
		t.Fatal(err)
	}

	wanted := []string{"--failed: " + failedColor}
	for i, c := range prefixColors {
		wanted = append(wanted, fmt.Sprintf("--kind-%d: %s", i, c))
	}

	for _, want := range wanted {
		if !strings.Contains(strings.ReplaceAll(string(style), "\n", " "), want) {
			t.Errorf("the styles have no %s", want)
		}
	}
}
