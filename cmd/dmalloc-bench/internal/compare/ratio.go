package compare

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/plural"
)

// Ratio summarizes the per-round ratios of dmalloc's result to the baseline's.
type Ratio struct{ Median, Min, Max float64 }

// Ratio summarizes the rounds (COMPARE2). o.Us and o.Them have the results of dmalloc and of the baseline, one for each round.
// Ratio returns the zero Ratio if no round was measured.
func (o *Outcome) Ratio() Ratio {
	var all []float64
	for i := range o.Us {
		all = append(all, o.Us[i].Value/o.Them[i].Value)
	}
	if len(all) == 0 {
		return Ratio{}
	}
	return Ratio{Median: Median(all), Min: slices.Min(all), Max: slices.Max(all)}
}

// Median returns the median of some values, or 0 if there are none.
func Median(of []float64) float64 {
	if len(of) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(of))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func medianOf(samples []Sample) float64 {
	return medianBy(samples, func(s Sample) float64 { return s.Value })
}

func medianBy(samples []Sample, figure func(Sample) float64) float64 {
	var all []float64
	for _, s := range samples {
		all = append(all, figure(s))
	}
	return Median(all)
}

// Verdict states whether the median meets the target, with any caveats. Scripts depend on its wording, in JSON and CSV.
func (o *Outcome) Verdict() string {
	return o.verdict("no aim", "met, not in every round", "not met, but in some rounds", "not met")
}

// result is the verdict as the table shows it.
func (o *Outcome) result() string {
	return o.verdict("no target", "met (missed in some rounds)", "missed (met in some rounds)", "missed")
}

// verdict describes how the rounds compare with the target, and appends the row's failures. Its arguments are the wordings for a
// row without a target, for a median that meets or misses it although some rounds do not, and for a miss in every round.
func (o *Outcome) verdict(noAim, mostlyMet, mostlyMissed, missed string) string {
	text := missed
	r := o.Ratio()
	switch {
	case r == (Ratio{}):
		return "not measured: " + o.Skipped
	case o.Aim == 0:
		text = noAim
	case o.meets(r.Min) && o.meets(r.Max):
		text = "met"
	case o.meets(r.Median):
		text = mostlyMet
	case o.meets(r.Min) || o.meets(r.Max):
		text = mostlyMissed
	}
	return text + o.failureNotes()
}

// failureNotes lists what went wrong in a row that has results. Each item starts with a semicolon.
func (o *Outcome) failureNotes() (text string) {
	failed := 0
	for _, s := range slices.Concat(o.Us, o.Them) {
		failed += s.Errors
		if !strings.Contains(text, s.Warning) { // skips repeated and empty warnings
			text += "; " + s.Warning
		}
	}
	if failed > 0 {
		text += fmt.Sprintf("; %d operations failed", failed)
	}
	if o.Skipped != "" { // why the row stopped before its last round
		text += fmt.Sprintf("; ended after %s: %s", plural.Count(len(o.Us), "round"), o.Skipped)
	}
	return text
}

// meets reports whether a ratio meets the row's target.
func (o *Outcome) meets(ratio float64) bool {
	if o.UpperBound {
		return ratio <= o.Aim
	}
	return ratio >= o.Aim
}

// Number shows a value with three significant digits, or with two if it is below 1.
func Number(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v > 0 && v < 0.1:
		return fmt.Sprintf("%.2g", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// value formats a result with its unit.
func value(v float64, u Unit) string { return Number(v) + " " + string(u) }

// spread formats the range of the rounds' ratios.
func (r Ratio) spread() string { return Number(r.Min) + " … " + Number(r.Max) }
