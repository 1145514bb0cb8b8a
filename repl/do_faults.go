package repl

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// faultVerbs are the commands that break links, disks, clocks and files, and heal them. Words that describe a fault
// are read by package fault, where it is known how many nodes there are.
func faultVerbs() []verb {
	return []verb{
		{name: "partition", forms: []string{"GROUPS [--for DURATION] [--yes]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "cut the network between groups of nodes",
			more:     "All messages between different groups are dropped. Nodes that are not listed in a group keep all their links. A>B is a one-way partition, which drops only the messages from A to B. " + asksFirst + outside,
			examples: []string{"partition 0,1|2", "partition 0>1", "partition 0|1|2 --for 5s"}},
		{name: "slow", forms: []string{"A B DURATION [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "delay messages between two nodes, both ways",
			more:     outside,
			examples: []string{"slow 0 1 50ms", "slow 0 1 50ms --for 5s"}},
		{name: "drop", forms: []string{"A B PERCENT [--for DURATION] [--yes]", "replies ID SHARE [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does: "drop messages between nodes, or replies to clients",
			each: []string{
				"drop a percentage of messages between two nodes",
				"drop a percentage of a node's replies to clients",
			},
			more:     "Messages between two nodes are dropped in both directions. " + asksFirst + outside + " `drop replies` affects clients instead: the node applies each requested change, but does not send the reply (over HTTP, it closes the connection). Reads, and commands that inject or heal faults, still get replies.",
			examples: []string{"drop 0 1 10%", "drop 0 1 100% --for 5s", "drop replies 2 30% --for 5s"}},
		{name: "disk", destructive: true, forms: []string{"full ID [--for DURATION]", "slow ID DURATION [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does: "simulate a full or slow disk on a node",
			each: []string{
				"simulate a full disk, which stops the node",
				"delay every fsync on a node",
			},
			more:     "A node exits when its disk is full, and cannot be restarted until you run `heal`. " + onlyWithDrills,
			examples: []string{"disk full 2", "disk slow 2 100ms", "disk slow 2 100ms --for 5s"}},
		{name: "clock", forms: []string{"ID OFFSET [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "skew a node's clock",
			more:     "The offset does not affect timeouts or elections. It affects the election times shown by `leaders`, the age of unfinished transactions, and the clocks of the companies that the node leads. A company uses its clock to expire its records of old clients and old frees.",
			examples: []string{"clock 2 +2s", "clock 2 -500ms --for 5s"}},
		{name: "lie", forms: []string{"ID LIE [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange}, whole: true,
			does:     "make a node return false register values",
			more:     "This is a Byzantine fault with four modes. old: the node acknowledges writes, but returns the previous value. other: it returns a value that was never written. silent: it does not reply. split: it alternates between a false value, an old value and the correct value. Signed registers (`up --registers signed`) tolerate the fault, and `status` identifies the faulty node. Plain registers accept the false value, and keep it after `heal`. The node's companies are not affected. " + onlyWithDrills,
			examples: []string{"lie 2 silent --for 1s"}},
		{name: "corrupt", destructive: true, forms: []string{"ID [--seed NUMBER] [--yes]"}, run: (*Shell).corrupt, effects: []effect{noChange}, long: true,
			does:     "flip bits in the files of a dead node",
			more:     "The command lists the bits that it flipped. The node then refuses to start and reports the damage; run `revive ID --wipe` to rebuild it. The same seed flips the same bits in the same files. An interactive shell asks for confirmation. " + onlyWithDrills,
			examples: []string{"corrupt 2", "corrupt 2 --seed 7"}},
		{name: "faults", forms: []string{""}, run: (*Shell).faults, effects: []effect{noChange},
			does:     "list active faults and their remaining time",
			more:     "Killed and paused nodes are also listed, but have no fault number. Use `revive` or `resume` to bring them back.",
			examples: []string{"faults"}},
		{name: "heal", forms: []string{"[FAULT]", "disk [" + diskKinds + "]"}, run: (*Shell).heal, effects: []effect{noChange},
			does:     "remove all faults, or select by number or kind",
			more:     "`heal` does not restart killed nodes (use `revive`), resume paused nodes (use `resume`) or repair corrupted files.",
			examples: []string{"heal", "heal 3", "heal partition", "heal disk full"}},
	}
}

const (
	asksFirst      = "If a company would lose its majority, an interactive shell asks for confirmation. "
	outside        = "The fault lasts until you run `heal`, even if a node is killed and revived. Faults can be combined. They end when the cluster stops, even with --data. Only traffic between nodes is affected, not traffic from this shell or the launcher. If the cluster has a topology, faults apply only to its links. Without a launcher, the nodes must have been started with --drills."
	onlyWithDrills = "A persistent cluster (--data) rejects faults that can damage its data, unless it was started with --drills."
)

// fault begins what the verb and its words describe.
func (s *Shell) fault(c *call) (result, error) {
	words := format.Map(c.args, func(w word) string { return w.text })
	lasts, err := c.lasting()
	if err != nil {
		return result{}, err
	}
	if s.opt.Control == nil {
		return result{}, noControl("inject a fault into")
	}
	if err := s.meant(c); err != nil {
		return result{}, err
	}
	fault := c.verb.name + " " + strings.Join(words, " ")
	if c.verb.name == "partition" || c.verb.name == "drop" {
		if lost := s.costs(c, func(r health.Report) string { return r.CutCosts(fault) }); lost != "" {
			if err := s.confirm(c, "With this fault, "+lost+"."); err != nil {
				return result{}, err
			}
		}
	}
	f, err := s.opt.Control.Fault(c.ctx, fault, lasts)
	if err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("fault %d: %s%s\n", f.ID, f.Fault, format.TimeLeft(f)), fields: []field{{"id", f.ID}, {"kind", f.Kind}, {"fault", f.Fault}}}
	if f.LeftMS > 0 {
		r.fields = append(r.fields, field{"left_ms", f.LeftMS})
	}
	if c.verb.name == "lie" && words[1] != "silent" {
		if d, err := s.heap.Directory(c.ctx); err == nil && !d.Settings.Signed {
			r.note = "this cluster uses plain registers, which accept false values; to tolerate this fault, start a cluster with `dmalloc up -n 4 --registers signed`"
		}
	}
	return r, nil
}

func (s *Shell) faults(c *call) (result, error) {
	if s.opt.Control == nil {
		return result{}, noControl("list or heal the faults of")
	}
	all, err := s.opt.Control.Faults(c.ctx)
	if err != nil {
		return result{}, err
	}
	r := faultTable("faults", all)
	r.empty = "no faults"
	return r, nil
}

func (s *Shell) heal(c *call) (result, error) {
	if s.opt.Control == nil {
		return result{}, noControl("heal")
	}
	var words []string
	for _, w := range c.args {
		words = append(words, w.text)
	}
	ended, err := s.opt.Control.Heal(c.ctx, strings.Join(words, " "))
	if err != nil {
		return result{}, err
	}
	r := faultTable("healed", ended)
	r.empty = "nothing to heal"
	for _, f := range ended {
		r.text += fmt.Sprintf("ended fault %d: %s\n", f.ID, f.Fault)
	}
	if len(words) == 0 {
		if left, err := s.opt.Control.Faults(c.ctx); err == nil && len(left) > 0 { // without it what was healed is told all the same
			r.note = "still active: " + health.OnPurpose(left, nil)
		}
	}
	return r, nil
}

// faultTable shows faults under a name.
func faultTable(name string, all []client.Fault) result {
	r := result{fields: []field{{name, format.NonNil(all)}}, columns: []string{"id", "fault", "left_ms"}, right: []bool{true, false, true}}
	for _, f := range all {
		left := ""
		if f.LeftMS > 0 {
			left = format.Plain(f.LeftMS)
		}
		id := ""
		if f.ID != 0 {
			id = format.Plain(f.ID)
		}
		r.rows = append(r.rows, []string{id, f.Fault, left})
	}
	return r
}

// checkDown fails if the node is known to be running, so that the user is not asked to confirm a command that the launcher
// would refuse. If nobody would be asked, it leaves the check to the launcher.
func (s *Shell) checkDown(c *call, id message.NodeID) error {
	if !s.asks(c) {
		return nil
	}
	ctx, cancel := c.once()
	defer cancel()
	nodes, _ := s.faultsHeap().Nodes(ctx)
	for _, n := range nodes {
		if n.ID == id && n.State != "dead" && n.State != "unknown" {
			return message.Errorf(message.AlreadyAlive, "node %s is %s and has its files open; run `kill %s` first", id, n.State, id)
		}
	}
	return nil
}

func (s *Shell) corrupt(c *call) (result, error) {
	id, err := parseID(c.args[0].text)
	if err != nil {
		return result{}, err
	}
	seed := uint64(0)
	if w, ok := c.option("--seed"); ok {
		if seed, err = message.ParseNumber(w.text); err != nil || seed == 0 {
			return result{}, message.Errorf(message.InvalidArgument, "invalid seed %s: expected a positive integer", message.Quote(w.text))
		}
	}
	if s.opt.Control == nil {
		return result{}, noControl("corrupt the files of")
	}
	if err := s.checkDown(c, id); err != nil {
		return result{}, err
	}
	if err := s.confirm(c, "This will corrupt the files of node "+id.String()+"."); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	d, err := s.opt.Control.Corrupt(ctx, id, seed)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"node", id}, {"seed", d.Seed}, {"flips", format.NonNil(d.Flips)}}, columns: []string{"file", "offset", "bit"}, right: []bool{false, true, true},
		note: fmt.Sprintf("flipped %s in the files of node %s (seed %d)", format.Count(len(d.Flips), "bit"), id, d.Seed)}
	for _, f := range d.Flips {
		r.rows = append(r.rows, []string{f.File, format.Plain(f.Offset), format.Plain(f.Bit)})
	}
	return r, nil
}

// diskKinds are the kinds of disk faults.
const diskKinds = "full|slow"
