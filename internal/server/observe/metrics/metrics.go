package metrics

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// Samples are the samples of one scrape, in any order. Its methods take labels as names and values in turn.
type Samples struct{ all []prometheus.Metric }

// Add adds the value of a counter, if the name ends in _total, or of a gauge. A gauge whose name ends like part of a histogram is
// reported as untyped. It cannot be renamed, because users rely on the name.
func (s *Samples) Add[N int | int64 | uint64 | float64](name string, value N, labels ...string) {
	kind := prometheus.GaugeValue
	switch {
	case strings.HasSuffix(name, "_total"):
		kind = prometheus.CounterValue
	case strings.HasSuffix(name, "_count"), strings.HasSuffix(name, "_sum"):
		kind = prometheus.UntypedValue
	}
	s.add(prometheus.NewConstMetric(describe(name, labels), kind, float64(value)))
}

// AddSummary adds a summary.
func (s *Samples) AddSummary(name string, count uint64, sum float64, quantiles map[float64]float64, labels ...string) {
	s.add(prometheus.NewConstSummary(describe(name, labels), count, sum, quantiles))
}

// AddHistogram adds a histogram. buckets has the cumulative count for each upper bound.
func (s *Samples) AddHistogram(name string, count uint64, sum float64, buckets map[float64]uint64, labels ...string) {
	s.add(prometheus.NewConstHistogram(describe(name, labels), count, sum, buckets))
}

func (s *Samples) add(m prometheus.Metric, err error) {
	if err != nil {
		m = prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
	}
	s.all = append(s.all, m)
}

func describe(name string, labels []string) *prometheus.Desc {
	byName := prometheus.Labels{}
	for pair := range slices.Chunk(labels, 2) {
		byName[pair[0]] = pair[1]
	}
	return prometheus.NewDesc(name, Help[name], nil, byName)
}

// collector gives samples to a registry. It describes none, because they differ from one scrape to the next.
type collector []prometheus.Metric

func (collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(to chan<- prometheus.Metric) {
	for _, m := range c {
		to <- m
	}
}

// process has the metrics of the Go runtime and of the process.
var process = sync.OnceValue(func() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
})

// Text returns the samples, and those of the process, in the Prometheus text format.
func (s *Samples) Text() ([]byte, error) {
	own := prometheus.NewRegistry()
	own.MustRegister(collector(s.all))
	families, err := prometheus.Gatherers{own, process()}.Gather()

	var b bytes.Buffer
	for _, f := range families {
		_, invalid := expfmt.MetricFamilyToText(&b, f)
		err = errors.Join(err, invalid)
	}
	return b.Bytes(), err
}

// Histogram counts observations as they happen. It is safe for concurrent use.
type Histogram = prometheus.Histogram

// NewHistogram returns a Histogram whose buckets have the given upper bounds.
func NewHistogram(name string, bounds []float64, label, value string) Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:        name,
		Help:        Help[name],
		Buckets:     bounds,
		ConstLabels: prometheus.Labels{label: value},
	})
}

// AddObserved adds the present state of h.
func (s *Samples) AddObserved(h Histogram) { s.all = append(s.all, h) }
