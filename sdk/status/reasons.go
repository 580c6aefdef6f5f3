package status

import (
	"fmt"
	"strings"
)

// Reason is one thing that keeps the work from being faster, or that says where its time or memory goes.
type Reason struct {
	// Code names the sort of reason for programs, such as "slow-worker". core/docs/dashboard.md lists them.
	Code  string `json:"code"`
	Level Level  `json:"level"`
	Text  string `json:"text"` // a sentence with numbers
	// Parts is the same sentence, split into plain text and links to pages of the dashboard.
	Parts  []Part `json:"parts"`
	Advice string `json:"advice"` // what to do about it; "" if nothing
}

// Level says who has to act on a reason.
type Level string

// The levels, the most urgent first.
const (
	Problem Level = "problem" // something is wrong with the cluster now
	Slow    Level = "slow"    // the work could be faster, or parts of it fail
	Note    Level = "note"    // nothing is wrong
)

// Part is a piece of a sentence.
type Part struct {
	Text string `json:"text"`
	Page string `json:"page"` // relative to the root of the dashboard; "" for plain text
}

// NewReason makes a sentence of a format in which each %v stands for a value. Those of the type [Part] keep their pages.
func NewReason(code string, level Level, format string, values ...any) Reason {
	return Reason{Code: code, Level: level}.And(format, values...)
}

// And returns the reason with more words at the end of its sentence.
func (r Reason) And(format string, values ...any) Reason {
	r.Parts = append([]Part(nil), r.Parts...)
	for i, text := range strings.Split(format, "%v") {
		r.add(Part{Text: text})
		if i >= len(values) {
			continue
		}
		part, ok := values[i].(Part)
		if !ok {
			part.Text = fmt.Sprint(values[i])
		}
		r.add(part)
	}
	return r
}

func (r *Reason) add(p Part) {
	r.Text += p.Text
	switch last := len(r.Parts) - 1; {
	case p.Text == "":
	case p.Page == "" && last >= 0 && r.Parts[last].Page == "":
		r.Parts[last].Text += p.Text
	default:
		r.Parts = append(r.Parts, p)
	}
}

// WithAdvice returns the reason with what to do about it.
func (r Reason) WithAdvice(advice string) Reason {
	r.Advice = advice
	return r
}
