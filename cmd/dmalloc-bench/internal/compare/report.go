package compare

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/core/plural"
)

// Report holds the results of a comparison run.
type Report struct {
	Date     time.Time
	Version  string // of dmalloc
	Machine  Machine
	Replicas int
	Rounds   int
	Length   time.Duration // of a measurement
	Warmup   time.Duration
	Outcomes []Outcome
}

const oldEtcd = "etcd 3.4 can be much slower than 3.7 at reads, transactions and locks, so those ratios overstate dmalloc's lead"

func (r *Report) hasOldEtcd() bool {
	return slices.ContainsFunc(r.Outcomes, func(o Outcome) bool {
		return o.Server == peer.Etcd && strings.HasPrefix(o.Version, "3.4.")
	})
}

// line is the machine-readable form of a row.
type line struct {
	Row         string   `json:"row"`
	Work        string   `json:"work"`
	Against     string   `json:"against"`
	PeerVersion string   `json:"peer_version,omitempty"`
	Unit        Unit     `json:"unit"`
	Aim         float64  `json:"aim,omitempty"`
	AtMost      bool     `json:"at_most,omitempty"`
	Ratio       float64  `json:"ratio"`
	Min         float64  `json:"ratio_min"`
	Max         float64  `json:"ratio_max"`
	Rounds      int      `json:"rounds"`
	Ours        []Sample `json:"ours"`
	Theirs      []Sample `json:"theirs"`
	Verdict     string   `json:"verdict"`
}

func (r *Report) lines() []line {
	var all []line
	for _, o := range r.Outcomes {
		ratio := o.Ratio()
		all = append(all, line{
			Row:         o.Name,
			Work:        o.Work,
			Against:     o.Against,
			PeerVersion: o.Version,
			Unit:        o.Unit,
			Aim:         o.Aim,
			AtMost:      o.UpperBound,
			Ratio:       ratio.Median,
			Min:         ratio.Min,
			Max:         ratio.Max,
			Rounds:      len(o.Us),
			Ours:        o.Us,
			Theirs:      o.Them,
			Verdict:     o.Verdict(),
		})
	}
	return all
}

// JSON writes one line that describes the run and the machine, and then one line per row.
func (r *Report) JSON(w io.Writer) error {
	run := map[string]any{
		"date":     r.Date.UTC().Format(time.RFC3339),
		"dmalloc":  r.Version,
		"machine":  r.Machine,
		"replicas": r.Replicas,
		"rounds":   r.Rounds,
		"seconds":  r.Length.Seconds(),
	}
	return WriteJSON(w, run, r.lines())
}

// WriteJSON writes the description of a run and then its results, each on one line.
func WriteJSON[T any](w io.Writer, run map[string]any, lines []T) error {
	e := json.NewEncoder(w)
	if err := e.Encode(run); err != nil {
		return err
	}
	for _, line := range lines {
		if err := e.Encode(line); err != nil {
			return err
		}
	}
	return nil
}

// CSV writes a header and one line per row, with medians.
func (r *Report) CSV(w io.Writer) error {
	c := csv.NewWriter(w)
	_ = c.Write([]string{
		"row", "work", "against", "peer_version", "unit", "aim",
		"ratio", "ratio_min", "ratio_max", "rounds", "ours", "theirs", "verdict",
	})
	for i, l := range r.lines() {
		o := &r.Outcomes[i]
		_ = c.Write([]string{
			l.Row,
			l.Work,
			l.Against,
			l.PeerVersion,
			string(l.Unit),
			o.aim(),
			fmt.Sprintf("%.4g", l.Ratio),
			fmt.Sprintf("%.4g", l.Min),
			fmt.Sprintf("%.4g", l.Max),
			fmt.Sprint(l.Rounds),
			fmt.Sprintf("%.6g", medianOf(l.Ours)),
			fmt.Sprintf("%.6g", medianOf(l.Theirs)),
			l.Verdict,
		})
	}
	c.Flush()
	return c.Error()
}

var columns = []string{"workload", "compared with", "target", "ratio", "range", "dmalloc", "baseline", "result"}

// cells formats a row for the terminal table.
func (o *Outcome) cells() []string {
	against := o.Against
	if o.Version != "" {
		against += " (" + o.Version + ")"
	}
	if len(o.Us) == 0 { // no round was measured; Us and Them have the results of dmalloc and of the baseline
		return []string{o.Work, against, o.aim(), "-", "-", "-", "-", o.result()}
	}

	ratio := o.Ratio()
	ours := value(medianOf(o.Us), o.Unit)
	theirs := value(medianOf(o.Them), o.Unit)
	return []string{o.Work, against, o.aim(), Number(ratio.Median), ratio.spread(), ours, theirs, o.result()}
}

// Table writes a table for a terminal.
func (r *Report) Table(w io.Writer) error {
	rows := [][]string{columns}
	for i := range r.Outcomes {
		rows = append(rows, r.Outcomes[i].cells())
	}

	note := plural.Count(r.Replicas, "replica") + " per system, " + Schedule(r.Rounds, r.Length, r.Warmup)
	head := r.Machine.Head(r.Version, r.Date, note)
	if r.hasOldEtcd() {
		head += "# " + oldEtcd + "\n"
	}
	text := head + Align(rows)

	if network := r.networkTable(); network != nil {
		stripMarkdown := strings.NewReplacer("`", "", "**", "")
		for _, row := range network {
			for i := range row {
				row[i] = stripMarkdown.Replace(row[i])
			}
		}
		text += "\n" + Align(network)
	}

	_, err := io.WriteString(w, text)
	return err
}

// Align formats rows in aligned columns.
func Align(rows [][]string) (text string) {
	width := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, c := range row {
			width[i] = max(width[i], utf8.RuneCountInString(c))
		}
	}

	for _, row := range rows {
		for i, c := range row {
			text += fmt.Sprintf("%-*s", width[i]+2, c)
		}
		text = strings.TrimRight(text, " ") + "\n"
	}
	return text
}
