package drills

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/probe"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

const (
	maxScript = 16 << 20 // bytes of a script that is replayed
	maxDrill  = 7 * 24 * time.Hour
)

// drillOptions returns the help text of OPTION, the placeholder for the options in the usage of `drill`.
func drillOptions() string {
	text := "any of the following"
	for _, o := range allDrillOptions() {
		text += "\n  " + o.name + " " + o.value + ": " + o.does
	}
	return text
}

// DrillOption describes an option of the shell's `drill`, so that the program's `dmalloc drill` can offer the same ones.
type DrillOption struct {
	Name string // without dashes
	Does string
}

// DrillOptions lists the options of `drill`.
func DrillOptions() []DrillOption {
	var out []DrillOption
	for _, o := range allDrillOptions() {
		out = append(out, DrillOption{strings.TrimPrefix(o.name, "--"), o.value + ": " + o.does})
	}
	return out
}

// CheckDrill validates a drill command, so that no cluster is started for an invalid one.
func CheckDrill(line string) error {
	c, err := repl.ParseCall(line)
	if err != nil {
		return err
	}
	q, err := parseDrill(c)
	if err == nil {
		err = q.prepareFiles()
	}
	return err
}

func drillVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:    "drill",
			Forms:   []string{"[OPTION...]"},
			Run:     runDrill,
			Effects: []repl.Effect{repl.NoChange},
			Long:    true,
			Does:    "inject faults under load and check the results",
			More: "A drill injects faults on a schedule generated from a seed. Meanwhile, clients use the Go and HTTP APIs, " +
				"and retry requests on other nodes with the same idempotency key. The drill then heals all faults and " +
				"reports PASS or FAIL, depending on whether the cluster kept its guarantees. The fault kinds are " +
				drillKinds() +
				"; the default is the kinds that every cluster must tolerate. The drill prints its faults as a script, " +
				"which you can run again with `drill --replay FILE` or `dmalloc up -f FILE`. No other program may use the " +
				"heap during a drill. Ctrl-C stops the drill early, heals the cluster and checks the operations recorded " +
				"so far; an interrupted drill never passes.",
			Examples: []string{"drill --seed 7 --for 2s --faults kill,pause --script faults.txt", "drill --replay faults.txt"},
		},
		monkeyVerb(),
		demoVerb(),
		{
			Name:    "verify",
			Forms:   []string{"[COMPANY]"},
			Run:     verify,
			Effects: []repl.Effect{repl.NoChange},
			Long:    true,
			Does:    "check that a company's owners hold the same data",
			More: "The owners (replicas) are compared page by page, at the same index of the company's log. Owners that are " +
				"down or lag too far behind are listed, but not compared. The command fails if owners differ, or if the " +
				"missing ones leave a company with nothing to compare.",
			Examples: []string{"verify", "verify 1"},
		},
	}
}

// drillKinds lists the kinds of faults, for the help text.
func drillKinds() string {
	var words []string
	for _, k := range drill.Kinds() {
		words = append(words, string(k))
	}
	return strings.Join(words, ", ")
}

// drillRequest holds the arguments of `drill`.
type drillRequest struct {
	cfg    drill.Config
	replay string // the file of --replay
	script string // the file of --script
	html   string // the file of --html
}

// drillOption is an option of `drill`.
type drillOption struct {
	name  string
	value string // the placeholder for its value in the help text
	does  string
	set   func(q *drillRequest, value string) error // parses the value and stores it in q
}

func allDrillOptions() []drillOption {
	return []drillOption{
		{
			name:  "--seed",
			value: "N",
			does:  "random seed for the fault schedule (default: chosen at random)",
			set: func(q *drillRequest, v string) (err error) {
				if q.cfg.Seed, err = message.ParseNumber(v); err != nil {
					return message.Errorf(message.InvalidArgument,
						"invalid seed %s: expected a non-negative integer", message.Quote(v))
				}
				return nil
			},
		},
		{
			name:  "--for",
			value: "TIME",
			does:  "how long to inject faults (default 30s)",
			set: func(q *drillRequest, v string) (err error) {
				q.cfg.Length, err = message.ParseDuration(v)
				if err != nil || q.cfg.Length < time.Second || q.cfg.Length > maxDrill {
					return message.Errorf(message.InvalidArgument,
						"invalid drill duration %s: expected 1s to %v, such as 30s or 30m", message.Quote(v), maxDrill)
				}
				return nil
			},
		},
		{
			name:  "--pace",
			value: "TIME",
			does:  "mean interval between faults (default about 850ms); a longer interval also makes each fault last longer",
			set: func(q *drillRequest, v string) (err error) {
				q.cfg.Pace, err = message.ParseDuration(v)
				if err != nil || q.cfg.Pace <= 0 {
					return message.Errorf(message.InvalidArgument,
						"invalid pace %s: expected a duration such as 500ms or 5s", message.Quote(v))
				}
				return nil
			},
		},
		{
			name:  "--rate",
			value: "N",
			does:  "maximum calls per second for each client (default 200)",
			set: func(q *drillRequest, v string) error {
				return setCount(&q.cfg.Rate, "--rate", v)
			},
		},
		{
			name:  "--faults",
			value: "LIST",
			does:  "comma-separated fault kinds; a weight such as kill:3 makes that kind three times as frequent",
			set: func(q *drillRequest, v string) (err error) {
				q.cfg.Kinds, err = drill.ParseKinds(v)
				return err
			},
		},
		{
			name:  "--clients",
			value: "K",
			does:  "number of clients (default 4)",
			set: func(q *drillRequest, v string) error {
				return setCount(&q.cfg.Clients, "--clients", v)
			},
		},
		{
			name:  "--mapped",
			value: "K",
			does:  "number of programs that use shared memory while clients access the same words (default 0)",
			set: func(q *drillRequest, v string) error {
				n, err := message.ParseNumber(v)
				if err != nil || n > drill.MaxPrograms {
					return message.Errorf(message.InvalidArgument,
						"--mapped must be between 0 and %d, not %s", drill.MaxPrograms, message.Quote(v))
				}
				q.cfg.Mapped = int(n)
				return nil
			},
		},
		{
			name:  "--leases",
			value: "on|off",
			does:  "whether clients also acquire leases (default on)",
			set: func(q *drillRequest, v string) error {
				switch v {
				case "on":
					q.cfg.Leases = drill.AnyLease
				case "off":
					q.cfg.Leases = drill.NoLeases
				default:
					return message.Errorf(message.InvalidArgument, "--leases must be on or off, not %s", message.Quote(v))
				}
				return nil
			},
		},
		{
			name:  "--heap",
			value: "normal|full",
			does:  "with full, keep the heap full or nearly full while faults are injected (default normal)",
			set: func(q *drillRequest, v string) error {
				q.cfg.FullHeap = v == "full"
				return repl.OneOf("--heap", v, heapStates)
			},
		},
		{
			name:  "--stuck",
			value: "TIME",
			does: "time limit for all companies and registers to recover after healing (default 10s); " +
				"during the faults, a company with a connected majority may stall for up to TIME plus 4s",
			set: func(q *drillRequest, v string) (err error) {
				q.cfg.RecoveryTimeout, err = message.ParseDuration(v)
				if err != nil || q.cfg.RecoveryTimeout <= 0 {
					return message.Errorf(message.InvalidArgument, "--stuck must be a duration such as 5s, not %s", message.Quote(v))
				}
				return nil
			},
		},
		{
			name:  "--replay",
			value: "FILE",
			does:  "inject the faults in this script instead of generating them",
			set: func(q *drillRequest, v string) error {
				q.replay = v
				return nil
			},
		},
		{
			name:  "--script",
			value: "FILE",
			does:  "save the injected faults as a script",
			set: func(q *drillRequest, v string) error {
				q.script = v
				return nil
			},
		},
		{
			name:  "--html",
			value: "FILE",
			does:  "save a visualization of the counterexample as an HTML page",
			set: func(q *drillRequest, v string) error {
				q.html = v
				return nil
			},
		},
	}
}

// setCount parses the value of an option into n.
func setCount(n *int, option, value string) (err error) {
	if *n, err = repl.ParseCount(value); err != nil {
		return fmt.Errorf("%s: %w", option, err)
	}
	return nil
}

// heapStates are the values of --heap.
var heapStates = []string{"normal", "full"}

// drillKindLists completes the last kind in a value of --faults.
func drillKindLists(c repl.Completion) []string {
	if c.Command.Verb.Name != "drill" { // the monkey has other kinds
		return nil
	}
	earlierKinds := c.Prefix[:strings.LastIndexByte(c.Prefix, ',')+1]
	return format.Map(drill.Kinds(), func(k drill.Kind) string { return earlierKinds + string(k) })
}

// parseDrill converts the options of `drill` into a request.
func parseDrill(c *repl.Call) (drillRequest, error) {
	q := drillRequest{cfg: drill.Config{Seed: rand.Uint64N(1 << 32)}}
	for _, o := range allDrillOptions() {
		if w, ok := c.Option(o.name); ok {
			if err := o.set(&q, w.Text); err != nil {
				return q, err
			}
		}
	}

	if q.replay != "" && (c.Flag("--faults") || c.Flag("--for") || c.Flag("--pace")) {
		return q, c.Usage("--replay cannot be combined with --faults, --for or --pace, because the script defines the faults and their timing")
	}
	return q, nil
}

// prepareFiles reads the script of --replay, and checks that the other files can be written.
func (q *drillRequest) prepareFiles() error {
	for _, name := range []string{q.script, q.html} {
		if name == "" { // the option was not given
			continue
		}
		if err := userfile.Check(name); err != nil {
			return err
		}
	}

	if q.replay == "" {
		return nil
	}
	text, err := userfile.Read(q.replay, "a script", maxScript)
	if err == nil {
		q.cfg.Script, err = drill.ParseScript(string(text))
	}
	if err == nil && len(q.cfg.Script) == 0 {
		err = message.Errorf(message.InvalidArgument, "script %s contains no commands", message.Quote(q.replay))
	}
	return err
}

// runDrill is `drill`.
func runDrill(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	q, err := parseDrill(c)
	if err != nil {
		return repl.Result{}, err
	}
	if s.Options.Control == nil || s.Options.Dialer == nil { // Dialer connects the drill's own clients
		return repl.Result{}, message.Errorf(message.Unsupported,
			"cannot run a drill: this shell has no launcher to kill and revive nodes; use `dmalloc drill`, or the shell of `dmalloc up`")
	}
	if currentDemo(s) != nil {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"cannot run a drill: it needs exclusive use of the heap, and the demo is using it; run `demo stop` first")
	}
	if err := q.prepareFiles(); err != nil {
		return repl.Result{}, err
	}

	err = describeCluster(s, c, &q.cfg)
	if err == nil {
		err = canDrill(s, c, q.cfg)
	}
	if err != nil {
		return repl.Result{}, err
	}

	c.Progress.Set("seed %d", q.cfg.Seed)
	announce(c.Ctx, s, fmt.Sprintf("drill: started with seed %d", q.cfg.Seed))

	cluster := drillCluster(s, c)
	if q.cfg.Liars > 0 { // replicas of signed registers may lie, so the drill needs the evidence against them
		cluster.Evidence = heap(s)
	}

	// A drill causes outages and restores. The command's context would fail its requests after a timeout or a restore, so the
	// drill gets a new context that only follows the command's cancellation.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stopFollowing := context.AfterFunc(c.Ctx, cancel)
	defer stopFollowing()
	showProgress := func(line string) { c.Progress.Set("seed %d: %s", q.cfg.Seed, line) }
	res, err := drill.Run(ctx, cluster, q.cfg, showProgress)
	if err != nil {
		announce(context.WithoutCancel(c.Ctx), s, "drill: ended without a verdict")
		return repl.Result{}, err
	}
	announce(c.Ctx, s, fmt.Sprintf("drill: %s after %d operations", res.Verdict, res.Operations))
	return drillResult(s, &q, res)
}

// drillCluster returns the operations through which a drill uses the shell's cluster.
func drillCluster(s *repl.Shell, c *repl.Call) drill.Cluster {
	start := func(ctx context.Context, n message.NodeID, a message.Addr) (drill.Program, error) {
		return startProbe(ctx, s, n, a)
	}
	return drill.Cluster{
		Faults: drillFaults{s, c},
		View:   s.Heap,
		Dial: func(ctx context.Context, n message.NodeID) (drill.Heap, func(), error) {
			return s.Options.Dialer(ctx, n)
		},
		Snapshots: drill.SnapshotStoreOf(heap(s)),
		Programs:  &drill.Programs{Start: start, Unmap: heap(s).Unmap, Locks: heap(s)},
		Verify:    func(ctx context.Context) error { return awaitEqualReplicas(ctx, s) },
		Losses:    func(ctx context.Context, n message.NodeID) (drill.LossReport, error) { return lossReport(ctx, s, n) },
		Repairs: func(ctx context.Context, n message.NodeID) (drill.RepairReport, error) {
			return repairReport(ctx, s, n)
		},
		HTTP:     s.Options.Drill.HTTP,
		Command:  s.Options.Drill.Command,
		Announce: func(line string) { announce(c.Ctx, s, "drill: "+line) },
	}
}

// canDrill checks, before any load is generated, that a cluster without a launcher will accept the drill's faults. A cluster
// with a launcher accepts all of them.
func canDrill(s *repl.Shell, c *repl.Call, cfg drill.Config) error {
	remote, ok := s.Options.Control.(*client.Control)
	if !ok { // the launcher is in this process; only a remote connection may turn out to have none behind it
		return nil
	}
	if _, err := remote.States(c.Ctx); message.CodeOf(err) != message.Unsupported { // only a launcher supports States
		return nil
	}
	if verb := cfg.NeedsLauncher(); verb != "" { // a fault of the drill that only a launcher can inject, such as kill
		return message.Errorf(message.Unsupported,
			"cannot run the drill: it uses `%s`, and this cluster has no launcher; "+
				"choose faults such as --faults partition,slow,clock, or use `dmalloc drill`",
			verb)
	}
	_, err := remote.Faults(c.Ctx) // fails if the nodes do not allow injected faults
	return err
}

// startProbe starts a test program that maps the shared memory at an address through the given node.
func startProbe(ctx context.Context, s *repl.Shell, node message.NodeID, memory message.Addr) (drill.Program, error) {
	d, err := s.Heap.Directory(ctx)
	if err != nil {
		return nil, err
	}
	return probe.Start(ctx, d.Settings.Cluster, node, memory)
}

// announceWait limits how long an announcement can delay a drill.
const announceWait = time.Second

// announcer is a launcher that can pass a text on to the cluster's observers.
type announcer interface {
	Announce(ctx context.Context, text string) error
}

// announce asks the launcher to report a drill's progress to the cluster's observers. Failures do not affect the drill.
func announce(ctx context.Context, s *repl.Shell, text string) {
	ctx, cancel := context.WithTimeout(ctx, announceWait)
	defer cancel()
	if a, ok := s.Options.Control.(announcer); ok {
		_ = a.Announce(ctx, text[:min(len(text), message.MaxAnnounced)])
	}
}

// describeCluster fills cfg with the cluster's properties.
func describeCluster(s *repl.Shell, c *repl.Call, cfg *drill.Config) error {
	ctx, cancel := c.RequestContext()
	defer cancel()
	d, err := s.Heap.Directory(ctx)
	if err != nil {
		return err
	}

	for _, n := range d.Present() { // the nodes that have not been removed
		cfg.IDs = append(cfg.IDs, n.ID)
	}
	cfg.Next = message.NodeID(len(d.Nodes)) // the ID that the next new node will get
	if ms, enabled := d.Settings.ReplacementDelay(); enabled {
		cfg.ReplaceAfter = time.Duration(ms) * time.Millisecond
	}
	cfg.Nodes = len(cfg.IDs)
	cfg.Companies = max(0, len(d.Companies)-1) // without the directory
	cfg.Replicas = ring.CompanyFactor(d)
	cfg.WriteBack = d.Settings.WriteBack
	cfg.AcksAll = d.Settings.Acks == "all"
	cfg.Relayed = len(d.Settings.Topology) > 0 // some messages pass through other nodes
	// The drill must stay within what both the companies and the registers tolerate. Liars is how many nodes may lie.
	cfg.Replicas, cfg.Liars = drill.Tolerance(cfg.Replicas, ring.RegisterFactor(d), d.Settings.Signed)

	// The faults that are in effect before the drill begins.
	active, _ := s.Options.Control.Faults(ctx) // canDrill reports a cluster that cannot inject faults
	for _, f := range active {
		cfg.Active = append(cfg.Active, f.Fault)
	}
	return nil
}

// drillFaults injects the faults of a script by running the shell's own commands.
type drillFaults struct {
	s *repl.Shell
	c *repl.Call
}

// Do runs a line without output or confirmation.
func (f drillFaults) Do(ctx context.Context, line string) error {
	return f.s.RunQuietly(ctx, f.c, line)
}

// lossReport returns how many cached writes a node has lost. The session identifies one run of the node's process, by its
// incarnation and its number of starts.
func lossReport(ctx context.Context, s *repl.Shell, n message.NodeID) (drill.LossReport, error) {
	status, err := nodeStatus(ctx, s, n)
	if err != nil {
		return drill.LossReport{}, err
	}
	return drill.LossReport{Session: sessionOf(status), Lost: status.Cache.Lost}, nil
}

// repairReport asks a node for its latest cases of damage.
func repairReport(ctx context.Context, s *repl.Shell, n message.NodeID) (drill.RepairReport, error) {
	status, err := nodeStatus(ctx, s, n)
	if err != nil {
		return drill.RepairReport{}, err
	}
	return drill.RepairReport{Session: sessionOf(status), Repairs: status.Repairs}, nil
}

func nodeStatus(ctx context.Context, s *repl.Shell, n message.NodeID) (*message.NodeStatus, error) {
	reply, err := heap(s).Ask(ctx, n, message.New(message.STATUS))
	if err != nil {
		return nil, err
	}
	var status message.NodeStatus
	if err := json.Unmarshal(reply.Data, &status); err != nil {
		return nil, fmt.Errorf("read the status of node %s: %w", n, err)
	}
	return &status, nil
}

// sessionOf returns a number that changes with each start of a node.
func sessionOf(status *message.NodeStatus) uint64 { return status.Incarnation<<32 | status.Boot }

// awaitEqualReplicas verifies the replicas after healing. It retries until all of them are available, and fails if they differ.
func awaitEqualReplicas(ctx context.Context, s *repl.Shell) error {
	for {
		const allCompanies = true // the company argument is then ignored
		all, err := heap(s).Verify(ctx, 0, allCompanies)
		missing := ""
		for _, v := range all {
			if v.Wrong != "" { // the owners differ
				return message.Errorf(message.Broken, "%s", v.Wrong)
			}
			missing = cmp.Or(missing, v.Missing) // says which owners could not be compared
		}

		if err == nil && missing == "" {
			return nil
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			if err == nil {
				err = message.Errorf(message.Unavailable, "%s", missing)
			}
			return err
		}
	}
}

// drillResult formats the outcome of a drill, and saves the requested files.
func drillResult(s *repl.Shell, q *drillRequest, res *drill.Result) (repl.Result, error) {
	width := s.Console.Width()
	r := repl.Result{
		Columns: []string{"verdict", "seed", "operations", "unknown", "faults", "longest_unavailable_ms"},
		Fields: []repl.Field{
			{"verdict", res.Verdict},
			{"seed", res.Seed},
			{"operations", res.Operations},
			{"unknown", res.Unknown},
			{"faults", res.Faults},
			{"longest_unavailable_ms", res.LongestMS},
			{"unavailable", res.Where},
			{"leases", res.Leases},
			{"planned", res.Planned},
			{"back_ms", res.BackMS},
			{"findings", format.NonNil(res.Findings)},
		},
	}

	// These parts of the report exist only in a drill that has exercised the feature.
	if res.Absorbed != nil {
		r.Fields = append(r.Fields, repl.Field{"absorbed", res.Absorbed})
	}
	if res.Snapshots != nil {
		r.Fields = append(r.Fields, repl.Field{"snapshots", res.Snapshots})
	}
	if res.Lies != nil {
		r.Fields = append(r.Fields, repl.Field{"lies", res.Lies})
	}
	if res.Mapped != nil {
		r.Fields = append(r.Fields, repl.Field{"mapped", res.Mapped})
	}
	if res.Keys != nil {
		r.Fields = append(r.Fields, repl.Field{"keys", res.Keys})
	}
	if res.HTTP != nil {
		r.Fields = append(r.Fields, repl.Field{"http", res.HTTP})
	}
	if res.Progress != nil {
		r.Fields = append(r.Fields, repl.Field{"progress", res.Progress})
	}
	if res.Command != nil {
		r.Fields = append(r.Fields, repl.Field{"command", res.Command})
	}

	var faults []string
	for k, n := range res.Faults {
		faults = append(faults, fmt.Sprintf("%s:%d", k, n))
	}
	slices.Sort(faults)
	r.Rows = [][]string{{
		res.Verdict,
		format.Plain(res.Seed),
		format.Plain(res.Operations),
		format.Plain(res.Unknown),
		strings.Join(faults, " "),
		format.Plain(res.LongestMS),
	}}

	r.Text = tty.Fold(res.Story(), width)         // the report in prose, wrapped to the terminal
	if example := res.Example(); example != nil { // a finding with the operations that show it
		lines := []string{}
		for _, o := range example.Ops {
			lines = append(lines, o.String())
		}
		r.Fields = append(r.Fields, repl.Field{"example", lines})
	}

	if err := saveDrill(s, q, res, &r); err != nil {
		return r, fmt.Errorf("%w; the verdict for seed %d was %s", err, res.Seed, res.Verdict)
	}
	if !res.OK() {
		r.Failure = message.Errorf(message.Broken, "the drill failed: %s", res.Findings[0])
	}
	return r, nil
}

// saveDrill writes the script and the visualization to their files. Without --script, it prints the script.
func saveDrill(s *repl.Shell, q *drillRequest, res *drill.Result, r *repl.Result) error {
	public := userfile.Options{Access: userfile.Public} // a drill records only its own data
	if q.script != "" {
		if err := s.SaveFile(q.script, public, userfile.Bytes([]byte(res.Script()))); err != nil {
			return err
		}
		r.Fields = append(r.Fields, repl.Field{"script", q.script})
		r.Text += "saved the fault script to " + repl.OutputName(q.script) + "\n"
	} else {
		lines := strings.Split(strings.TrimSuffix(res.Script(), "\n"), "\n")
		r.Fields = append(r.Fields, repl.Field{"lines", lines})
		r.Text += "fault script (run it again with `drill --replay`):\n" + res.Script()
	}

	if q.html == "" {
		return nil
	}
	var page strings.Builder
	if err := res.WriteHTML(&page); err != nil {
		return fmt.Errorf("render the visualization: %w", err)
	}
	if err := s.SaveFile(q.html, public, userfile.Bytes([]byte(page.String()))); err != nil {
		return err
	}
	r.Fields = append(r.Fields, repl.Field{"html", q.html})
	r.Text += "saved the visualization to " + repl.OutputName(q.html) + "\n"
	return nil
}
