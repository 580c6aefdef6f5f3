//go:build linux

package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

const (
	plainRow  = "plain: CPU per task (µs)"
	plainSize = 100 // the cluster whose plain tasks are the unit of comparison
)

// A target is an upper limit for clusters with a number of workers in the given range.
type target struct {
	limit    float64
	from, to int
}

type row struct {
	label   string
	target  target
	perTask bool // the target applies to the ratio to plain tasks
	values  map[int]float64
}

// table has a row for each measurement, and a column for each number of workers.
type table struct {
	sizes []int
	rows  []*row
}

func (t *table) find(label string) *row {
	i := slices.IndexFunc(t.rows, func(r *row) bool { return r.label == label })
	if i < 0 {
		return nil
	}
	return t.rows[i]
}

func (t *table) set(r row, size int, value float64) {
	if t.find(r.label) == nil {
		r.values = map[int]float64{}
		t.rows = append(t.rows, &r)
	}
	t.find(r.label).values[size] = value
}

func (t *table) print(w io.Writer) {
	header := []string{"Workers"}
	for _, size := range t.sizes {
		header = append(header, strconv.Itoa(size))
	}

	lines := [][]string{append(header, "Target"), slices.Repeat([]string{"---"}, len(t.sizes)+2)}
	for _, r := range t.rows {
		lines = append(lines, t.cells(r))
	}

	for _, cells := range lines {
		last := len(cells) - 1
		_, _ = fmt.Fprintf(w, "| %-44s |", cells[0])
		for _, cell := range cells[1:last] {
			_, _ = fmt.Fprintf(w, " %13s |", cell)
		}
		_, _ = fmt.Fprintf(w, " %s |\n", cells[last])
	}
}

func (t *table) cells(r *row) []string {
	unit := 0.0
	if plain := t.find(plainRow); plain != nil {
		unit = plain.values[plainSize]
	}

	cells := []string{r.label}
	var missed []string
	checked := false

	for _, size := range t.sizes {
		value, ok := r.values[size]
		if !ok {
			cells = append(cells, "–")
			continue
		}

		cell := formatNumber(value)
		if math.IsInf(value, 1) {
			cell = "failed"
		} else if r.perTask && unit > 0 {
			value /= unit
			cell += fmt.Sprintf(" (%.1f×)", value)
		}
		cells = append(cells, cell)

		if size >= r.target.from && size <= r.target.to && (!r.perTask || unit > 0) {
			checked = true
			if value > r.target.limit {
				missed = append(missed, strconv.Itoa(size))
			}
		}
	}

	if !checked {
		return append(cells, "")
	}

	verdict := ""
	if missed != nil {
		verdict = "MISSED at " + strings.Join(missed, ", ")
	}
	return append(cells, fmt.Sprintf("%g: %s", r.target.limit, cmp.Or(verdict, "met")))
}

func formatNumber(value float64) string {
	if value < 10 {
		return fmt.Sprintf("%.2f", value)
	}
	return fmt.Sprintf("%.0f", value)
}
