package compare

import (
	"fmt"

	"dmalloc/cmd/dmalloc-bench/internal/plot"
	"dmalloc/internal/core/plural"
)

// headline lists the rows that open the page, with the short labels of the chart. It includes rows that dmalloc loses.
var headline = []struct{ row, label, baseline string }{
	{"writes-etcd", "Durable 16 B writes", "etcd"},
	{"reads-etcd", "Linearizable 16 B reads", "etcd"},
	{"pairs-etcd", "malloc and free", "etcd put and delete"},
	{"table-put-etcd", "Table puts from Go", "etcd"},
	{"batch-put-etcd", "Table puts in batches of 128", "etcd Txn of 128 puts"},
	{"http-put-etcd", "Table puts over HTTP", "etcd's JSON gateway"},
	{"failover-etcd", "Failover", "etcd"},
	{"writes-redis", "Durable 16 B writes", "durable Redis, with replicas"},
	{"reads-redis", "Linearizable 16 B reads", "volatile Redis, without replicas"},
	{"keep-dict", "Python dict, half of the heap paged out", "running in local memory"},
	{"keep-sort", "GNU sort, half of the heap paged out", "running in local memory"},
}

// headlineRows returns the names in headline, separated by spaces.
func headlineRows() (names string) {
	for _, h := range headline {
		names += h.row + " "
	}
	return names
}

// Chart draws the headline rows as an SVG. It returns nil if none of them was measured.
func (r *Report) Chart() []byte {
	var bars []plot.Bar
	for _, h := range headline {
		for _, o := range r.outcomes(h.row) {
			if len(o.Us) > 0 { // it was measured
				ratio := o.advantage()      // positions the bar
				factor, word := o.inWords() // labels it
				bars = append(bars, plot.Bar{
					Name:   h.label,
					Detail: "compared with " + h.baseline,
					Median: ratio.Median,
					Min:    ratio.Min,
					Max:    ratio.Max,
					Text:   grouped(factor.Median) + "× " + word,
				})
			}
		}
	}
	if len(bars) == 0 {
		return nil
	}

	title := fmt.Sprintf("dmalloc with %s, on one machine with %s",
		plural.Count(r.Replicas, "replica"), plural.Count(r.Machine.Cores, "core"))
	const caption = "Logarithmic scale. Bars show the median of the rounds, and lines show their range."
	return plot.Ratios(title, "dmalloc is slower", "dmalloc is faster", caption, bars...)
}

// advantage returns the ratio of a measured row, oriented so that dmalloc is better above 1.
func (o *Outcome) advantage() Ratio {
	if o.Unit == PerSecond {
		return o.Ratio()
	}
	return o.Ratio().inverse()
}

// inWords returns by which factor dmalloc is better or worse in a measured row, and the word that says which.
func (o *Outcome) inWords() (factor Ratio, word string) {
	better, worse := "faster", "slower"
	if o.Unit == Percent {
		better, worse = "less", "more"
	}
	factor = o.advantage()
	if factor.Median < 1 {
		return factor.inverse(), worse
	}
	return factor, better
}

func (r Ratio) inverse() Ratio { return Ratio{Median: 1 / r.Median, Min: 1 / r.Max, Max: 1 / r.Min} }
