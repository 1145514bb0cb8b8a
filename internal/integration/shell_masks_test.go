package integration_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/election"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// A transcript must be the same in every run. shellSteady replaces the values that depend on the machine, on goroutine scheduling or
// on election timeouts, before the shell formats them. shellMasks replaces the rest in the printed text.

func init() { time.Local = time.UTC }

const shellTimeMS = 1_700_000_000_000

// shellSteady is a real heap whose answers have constants in place of what varies.
type shellSteady struct{ *client.Heap }

// shellDetector is what the failure detectors report in the end. How soon they do varies.
func shellDetector(state string) string { return strings.Replace(state, "paused", "suspect", 1) }

// shellWarnings counts the warnings in a verdict. They are about the test process's memory and the machine's disk.
var shellWarnings = regexp.MustCompile(`; \d+ warnings?`)

func (h shellSteady) Nodes(ctx context.Context) ([]client.Node, error) {
	all, err := h.Heap.Nodes(ctx)
	for i := range all {
		n := &all[i]
		if n.Detector, n.DetectorMS = shellDetector(n.State), 1500; n.MemoryUse != nil {
			n.Pid, n.Memory, n.MemoryUse.Tables = 4240+i, 20<<20, 4096
			n.MemoryUse.Log, n.MemoryUse.Registers = 0, 0 // both count the writes that are queued at this moment
			*n.MemoryUse = n.MemoryUse.WithResident(n.Memory)
		}
	}
	return all, err
}

func (h shellSteady) Companies(ctx context.Context) ([]client.Company, error) {
	all, err := h.Heap.Companies(ctx)
	for i := range all {
		all[i].Term = 2
	}
	return all, err
}

// Elections keeps the last two of company 1, which the script has caused.
func (h shellSteady) Elections(ctx context.Context) ([]message.Tenure, error) {
	all, err := h.Heap.Elections(ctx)
	all = slices.DeleteFunc(all, func(t message.Tenure) bool { return t.Company != 1 })
	all = all[max(len(all)-2, 0):]
	for i := range all {
		t := &all[i]
		t.EndSeenBy = ""
		t.Term, t.FromMS, t.ToMS, t.GapMS = uint64(2+i), shellTimeMS+1900*int64(i), min(t.ToMS, 1)*(shellTimeMS+1500), 400*int64(i)
	}
	return all, err
}

// ExplainElections is the same for `leaders`. A vote that arrives late would not be steady.
func (h shellSteady) ExplainElections(ctx context.Context) (election.Report, error) {
	r, err := h.Heap.ExplainElections(ctx)
	terms := slices.DeleteFunc(r.Terms, func(t election.Term) bool { return t.Company != 1 })
	tenures, _ := h.Elections(ctx)
	terms = terms[len(terms)-len(tenures):]
	for i := range terms {
		if terms[i].Tenure, terms[i].Votes = tenures[i], []message.NodeID{0, 1, 2}; i == 0 {
			terms[i].Cause, terms[i].Text = election.Start, "n0 started and found no leader"
		}
	}
	return election.Report{Terms: terms}, err
}

// Failover reports any other node than the one that went down as the next one.
func (h shellSteady) Failover(ctx context.Context, id message.NodeID, down func(context.Context) error) (client.Failover, error) {
	f, err := h.Heap.Failover(ctx, id, down)
	for i := range f.TookOver {
		if s := &f.TookOver[i]; s.Node != id {
			s.Node, s.GapMS = (id+1)%3, 352
		}
	}
	return f, err
}

func (h shellSteady) Status(ctx context.Context) (health.Report, error) {
	r, err := h.Heap.Status(ctx)
	r.Verdict, r.Warnings, r.Cluster.Epoch = shellWarnings.ReplaceAllString(r.Verdict, ""), []string{}, 4
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if n.Detector = shellDetector(n.State); n.Answers {
			n.DiskFree, n.Memory = 1<<30, 20<<20
		}
		if n.Clock != nil {
			*n.Clock = health.Clock{WithinMS: 1}
		}
	}
	return r, err
}

func (h shellSteady) Picture(ctx context.Context) (client.Picture, error) {
	p, err := h.Heap.Picture(ctx)
	p.AtMS, p.Verdict, p.Warnings = shellTimeMS, shellWarnings.ReplaceAllString(p.Verdict, ""), []string{}
	p.Events = []picture.Event{{ID: 1, AtMS: shellTimeMS, Kind: "node", Text: "node 2 is \x1b[31mback"}}
	for i := range p.Nodes {
		n := &p.Nodes[i]
		if n.SinceMS, n.Detector = 0, shellDetector(n.State); n.Memory > 0 {
			n.DiskFree, n.Memory = 1<<30, 20<<20
		}
	}
	for i := range p.Companies {
		c := &p.Companies[i]
		if c.Term, c.Applied = 2, 17; c.Space != nil {
			c.Space.AtMS = shellTimeMS
		}
	}
	return p, err
}

// Stats keeps the numbers that only the script's commands change.
func (h shellSteady) Stats(ctx context.Context) ([]message.NodeStats, error) {
	all, err := h.Heap.Stats(ctx)
	for i := range all {
		s := &all[i]
		s.Counters = slices.DeleteFunc(s.Counters, func(c message.Counter) bool { return !strings.HasPrefix(c.Name, "register_reads") })
		s.Operations = map[string]message.Latency{"WRITE": {Count: s.Operations["WRITE"].Count, P50: 812.25, P99: 1500, Max: 1600}, "READ": {}}
		s.Stages = map[string]message.Latency{"queue": {Count: 3, P50: 10, P99: 20, Max: 20}, "commit": {Count: 3, P50: 700, P99: 1300, Max: 1400}}
	}
	return all, err
}

func (h shellSteady) RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error) {
	r, err := h.Heap.RunJob(ctx, q)
	r.Millis = 0.25
	return r, err
}

// The nodes add log entries of their own at any time, so no index is steady, and no lease token.

func (h shellSteady) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	w, err := h.Heap.Write(ctx, p, a)
	w.Index = min(w.Index, 1) * 17
	return w, err
}

func (h shellSteady) Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error) {
	lines, err := h.Heap.Log(ctx, company, all, count)
	lines = slices.DeleteFunc(lines, func(l message.LogLine) bool { return l.Address == 0 })
	for i := range lines {
		lines[i].Index = uint64(10 + i)
	}
	return lines, err
}

func shellSteadyLease(l message.Lease, err error) (message.Lease, error) {
	l.Token, l.Session, l.LeftMS = 17, 1, l.LengthMS
	return l, err
}

func (h shellSteady) Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error) {
	return shellSteadyLease(h.Heap.Lease(ctx, a, mode, length))
}

func (h shellSteady) Release(ctx context.Context, a message.Addr) (message.Lease, error) {
	return shellSteadyLease(h.Heap.Release(ctx, a))
}

func (h shellSteady) Leases(ctx context.Context) ([]message.Lease, error) {
	all, err := h.Heap.Leases(ctx)
	for i := range all {
		all[i], _ = shellSteadyLease(all[i], nil)
	}
	return all, err
}

// A snapshot contains log indexes and times, so its size varies by a few bytes.

func (h shellSteady) Snap(ctx context.Context, note string) (client.CreatedSnapshot, error) {
	return h.SnapWithout(ctx, note)
}

func (h shellSteady) SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (client.CreatedSnapshot, error) {
	s, err := h.Heap.SnapWithout(ctx, note, without...)
	s.TakenMS, s.Added, s.WaitedUS = shellTimeMS, 4096, 3100
	return s, err
}

func (h shellSteady) KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error) {
	all, err := h.Heap.KeptSnapshots(ctx)
	for i := range all {
		s := &all[i]
		s.TakenMS, s.Taken, s.Added, s.Alone = shellTimeMS, time.UnixMilli(shellTimeMS).Format(time.RFC3339), 4096, 512
	}
	return all, err
}

func (h shellSteady) Restore(ctx context.Context, id string) (client.Restored, error) {
	r, err := h.Heap.Restore(ctx, id)
	r.WaitedUS = 812_345
	return r, err
}

func (h shellSteady) SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error) {
	f, err := h.Heap.SaveSnapshot(ctx, w, id, since, progress)
	f.Bytes = 450
	return f, err
}

func (h shellSteady) LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error) {
	f, err := h.Heap.LoadSnapshot(ctx, r, progress)
	f.Bytes, f.TakenMS = 450, shellTimeMS
	return f, err
}

// Schedule keeps the nodes' backups inside the test's working directory.
func (h shellSteady) Schedule(ctx context.Context, s message.Schedule) (err error) {
	if s.To != "" {
		if s.To, err = filepath.Abs("./" + s.To); err != nil {
			return err
		}
	}
	return h.Heap.Schedule(ctx, s)
}

// shellMasks apply to the output of the commands that begin with the prefix. Each replaces the last group of its pattern, with the
// given text or else with a number that stands for the same value throughout the transcript.
var shellMasks = []struct {
	prefix  string
	pattern *regexp.Regexp
	with    string
}{
	{"", regexp.MustCompile(`"ms":([\d.]+)}\n`), "0"},
	{"", regexp.MustCompile(`(?m)(?:caught up|:7000|left the cluster) in ([\d.]+ s)`), "<time>"},
	{"m ", regexp.MustCompile(`(?:entry |"index":)(\d+)`), "17"},
	{"release", regexp.MustCompile(`, token (\d+)\)`), "17"},
	{"m ", regexp.MustCompile(`"term":(\d+)`), "2"},
	{"snap restore", regexp.MustCompile(` in ([\d.]+ s);`), "<time>"},
	{"snap", regexp.MustCompile(`\b([0-9a-f]{8}(?:[0-9a-f]{56})?)\b`), ""},
	{"reg", regexp.MustCompile(`(?:\d\.|"writer":")([0-9a-f]{8}(?:[0-9a-f]{24})?)\b`), ""},
	{"doc", regexp.MustCompile(`(?m)(?:hash |hash"+:"+|^[\w/]+,\d+,)(\d{4,})`), ""}, // of the signatures, which are random
	{"doc", regexp.MustCompile(`~([\w-]{11})`), ""},
	{"job", regexp.MustCompile(`"generation":(\d+)`), "1"},
	{"sysdump", regexp.MustCompile(`(?:"size":|\.gz,\d+,)(\d+)`), "1000"},
	{"sysdump", regexp.MustCompile(`status\.json: node \d([^"]*)`), " <does not answer>"},
}

// shellProgress is what a command says each second while it waits.
var shellProgress = regexp.MustCompile(`(?m)^\w+: .*, \d+s\n`)

// shellMasker has the numbers of the values that it has seen.
type shellMasker map[string]int

func (seen shellMasker) mask(line, text string) string {
	for _, m := range shellMasks {
		if !strings.HasPrefix(line, m.prefix) {
			continue
		}
		text = m.pattern.ReplaceAllStringFunc(text, func(match string) string {
			at, with := m.pattern.FindStringSubmatchIndex(match), m.with
			if value := match[at[2]:at[3]]; with == "" {
				key := value[:min(8, len(value))] // an ID and its abbreviation
				seen[key] = cmp.Or(seen[key], len(seen)+1)
				if with = fmt.Sprintf("<id-%03d>", seen[key]); len(value) >= 32 {
					with += "<in full>"
				}
			}
			return match[:at[2]] + with + match[at[3]:]
		})
	}
	return text
}
