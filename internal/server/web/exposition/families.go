package exposition

import (
	"bytes"
	"maps"
	"slices"
	"strings"
)

// family is one metric. The Prometheus text format requires its samples to be adjacent, after its help and type.
type family struct {
	kind    string // counter, gauge, histogram, summary, or untyped
	samples bytes.Buffer
}

// histogramSuffixes are what the samples of a histogram or summary add to the name of their family.
var histogramSuffixes = []string{"_bucket", "_sum", "_count"}

// Families groups samples in the Prometheus text format by metric name, and adds HELP and TYPE lines. Other packages can therefore
// write bare samples in any order. The samples of one family keep their order.
func Families(samples []byte) []byte {
	all := map[string]*family{}
	get := func(name string) *family {
		if all[name] == nil {
			all[name] = &family{}
		}
		return all[name]
	}

	// Find histograms and summaries first, by their labels, because their sums and counts have different names.
	for line := range bytes.Lines(samples) {
		name, labels := splitSample(line)
		base, isBucket := strings.CutSuffix(name, "_bucket")
		if isBucket && bytes.Contains(labels, []byte(`le="`)) {
			get(base).kind = "histogram"
		} else if bytes.Contains(labels, []byte(`quantile="`)) {
			get(name).kind = "summary"
		}
	}

	// Add each sample to its family. The buckets, sum and count of a histogram or summary belong to its base name.
	for line := range bytes.Lines(samples) {
		name, _ := splitSample(line)
		if name == "" {
			continue
		}
		for _, suffix := range histogramSuffixes {
			base, ok := strings.CutSuffix(name, suffix)
			if ok && all[base] != nil && all[base].kind != "" {
				name = base
				break
			}
		}
		f := get(name)
		f.samples.Write(line)
		if line[len(line)-1] != '\n' {
			f.samples.WriteByte('\n')
		}
	}

	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		out.WriteString("# HELP " + name + " " + helpOf(name) + "\n# TYPE " + name + " " + kindOf(name, f.kind) + "\n")
		out.Write(f.samples.Bytes())
	}
	return out.Bytes()
}

// splitSample gives a sample's name and its labels. Comments and empty lines have no name.
func splitSample(line []byte) (name string, labels []byte) {
	line = bytes.TrimSpace(line)
	if len(line) == 0 || line[0] == '#' {
		return "", nil
	}
	end := bytes.IndexAny(line, "{ ")
	if end < 0 {
		return "", nil
	}
	if line[end] == '{' {
		labels = line[end:]
	}
	return string(line[:end]), labels
}

// kindOf returns the type of a metric. shown is the type that its samples have revealed, or "". In that case, the type follows
// from the name. A gauge whose name ends like that of a counter or histogram is reported as untyped. It cannot be renamed,
// because users rely on the name.
func kindOf(name, shown string) string {
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(name, suffix) }
	switch {
	case shown != "":
		return shown
	case slices.ContainsFunc(histogramSuffixes, hasSuffix):
		return "untyped"
	case hasSuffix("_total"):
		return "counter"
	}
	return "gauge"
}

// helpOf returns the help text of a metric. For runtime and process metrics, it derives the text from the name.
func helpOf(name string) string {
	if text, ok := Help[name]; ok {
		return text
	}
	for prefix, intro := range map[string]string{"go_": "Go runtime metric: ", "process_": "Process metric: "} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return intro + asSentence(rest)
		}
	}
	return asSentence(strings.TrimPrefix(name, "dmalloc_"))
}

// asSentence turns a name such as gc_cycles_total into "gc cycles."
func asSentence(name string) string {
	return strings.ReplaceAll(strings.TrimSuffix(name, "_total"), "_", " ") + "."
}
