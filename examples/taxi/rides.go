package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

const layout = "2006-01-02 15:04:05" // timestamp format in the CSV files

// Sample describes one file of generated rides.
type Sample struct {
	Dir           string
	Number, Rides int
}

// write creates a file of random taxi rides in 2026, with pickup time, dropoff time and
// fare columns. The file number seeds the generator, so the contents are reproducible.
func write(_ context.Context, s Sample) ([]gdask.FilePart, error) {
	var file bytes.Buffer
	out, _ := gzip.NewWriterLevel(&file, gzip.BestSpeed) // fails only for an invalid level
	random := rand.New(rand.NewPCG(uint64(s.Number), 0))
	typical := [...]float64{8, 12, 12, 13, 13, 15, 11} // minutes, indexed by time.Weekday

	for range s.Rides {
		pickup := time.Date(2026, 1, 1, 0, 0, random.IntN(365*24*3600), 0, time.UTC)
		minutes := 3 + random.ExpFloat64()*typical[pickup.Weekday()]
		dropoff := pickup.Add(time.Duration(minutes * float64(time.Minute)))
		fare := 3 + minutes

		_, _ = fmt.Fprintf(out, "%s,%s,%.2f\n", pickup.Format(layout), dropoff.Format(layout), fare) // Close reports errors
	}

	path := filepath.Join(s.Dir, fmt.Sprintf("rides-%03d.csv.gz", s.Number))
	if err := errors.Join(out.Close(), os.WriteFile(path, file.Bytes(), 0o600)); err != nil {
		return nil, err
	}
	return gdask.SplitLines(path, 10<<20)
}

// Week holds ride statistics for each day, indexed by time.Weekday.
type Week [7]Day

// Day holds ride statistics for one day of the week. The counts are additive, so merging
// them preserves the exact mean and quantiles.
type Day struct {
	Rides   int
	Cents   int      // sum of all fares
	Minutes [120]int // histogram of durations; the last bucket is 119 minutes or more
}

// count returns the statistics for the rides in one part of a file.
func count(_ context.Context, part gdask.FilePart) (week Week, err error) {
	for line, err := range part.Lines() {
		if err != nil {
			return week, err
		}

		ride := strings.Split(line, ",")
		if len(ride) != 3 {
			return week, fmt.Errorf("%s: %q does not have three columns", part.Path, line)
		}

		pickup, err1 := time.Parse(layout, ride[0])
		dropoff, err2 := time.Parse(layout, ride[1])
		fare, err3 := strconv.ParseFloat(ride[2], 64)
		if err := errors.Join(err1, err2, err3); err != nil {
			return week, fmt.Errorf("%s: %w", part.Path, err)
		}

		day := &week[pickup.Weekday()]
		day.Rides++
		day.Cents += int(math.Round(fare * 100))

		minutes := int(dropoff.Sub(pickup).Minutes())
		day.Minutes[min(minutes, len(day.Minutes)-1)]++
	}
	return week, nil
}

// merge sums the statistics of several files.
func merge(_ context.Context, weeks []Week) (Week, error) {
	var sum Week
	for _, week := range weeks {
		for i, day := range week {
			sum[i].Rides += day.Rides
			sum[i].Cents += day.Cents
			for minutes, rides := range day.Minutes {
				sum[i].Minutes[minutes] += rides
			}
		}
	}
	return sum, nil
}

// quantile returns the given quantile (0 to 1) of the ride duration, in minutes.
func (d Day) quantile(q float64) int {
	rides := 0
	for minutes, n := range d.Minutes {
		rides += n
		if float64(rides) >= q*float64(d.Rides) {
			return minutes + 1
		}
	}
	return len(d.Minutes)
}

func (w Week) String() string {
	var table strings.Builder
	fmt.Fprintln(&table, "Day         Rides  Mean fare  Median time  95th percentile")
	for i, day := range w {
		fare := fmt.Sprintf("$%.2f", float64(day.Cents)/100/float64(day.Rides))
		fmt.Fprintf(&table, "%-9s %7d %10s %8d min %12d min\n",
			time.Weekday(i), day.Rides, fare, day.quantile(0.5), day.quantile(0.95))
	}
	return table.String()
}
