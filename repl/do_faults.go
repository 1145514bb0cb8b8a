package repl

import (
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// faultVerbs are the commands that break links, disks, clocks and files, and heal them. Words that describe a fault
// are read by package fault, where it is known how many nodes there are.
func faultVerbs() []verb {
	return []verb{
		{name: "partition", forms: []string{"GROUPS [--for DURATION] [--yes]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "cuts the links between groups of nodes",
			more:     "No message passes from one group to another. A node that is in no group keeps all its links. A>B cuts one direction: nothing that A sends reaches B. " + asksFirst + outside,
			examples: []string{"partition 0,1|2", "partition 0>1", "partition 0|1|2 --for 5s"}},
		{name: "slow", forms: []string{"A B DURATION [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "delays messages between two nodes, both ways",
			more:     outside,
			examples: []string{"slow 0 1 50ms", "slow 0 1 50ms --for 5s"}},
		{name: "drop", forms: []string{"A B PERCENT [--for DURATION] [--yes]", "replies ID SHARE [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does: "loses messages between two nodes, or replies to clients",
			each: []string{
				"loses a share of the messages between two nodes",
				"loses a share of a node's replies to clients",
			},
			more:     "Between two nodes, both directions lose messages. " + asksFirst + outside + " `drop replies` is the exception: the node makes each change that a client asks for, but does not reply, and over HTTP it closes the connection. Reads, and commands that break or heal the cluster, are still answered.",
			examples: []string{"drop 0 1 10%", "drop 0 1 100% --for 5s", "drop replies 2 30% --for 5s"}},
		{name: "disk", forms: []string{"full ID [--for DURATION]", "slow ID DURATION [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does: "makes a node's disk full or slow",
			each: []string{
				"fills a node's disk: the node stops",
				"delays each sync of a node's disk",
			},
			more:     "A node with a full disk stops, because it can write nothing more. It starts again only after `heal`. " + onlyWithDrills,
			examples: []string{"disk full 2", "disk slow 2 100ms", "disk slow 2 100ms --for 5s"}},
		{name: "clock", forms: []string{"ID OFFSET [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange},
			does:     "sets a node's clock wrong",
			more:     "Timeouts and elections do not use this clock. It is used for the times of elections in `leaders`, for the age of unfinished transactions, and for the clocks of the companies that the node leads. These decide when a company forgets old clients and old frees.",
			examples: []string{"clock 2 +2s", "clock 2 -500ms --for 5s"}},
		{name: "lie", forms: []string{"ID LIE [--for DURATION]"}, run: (*Shell).fault, effects: []effect{noChange}, whole: true,
			does:     "makes a node lie in its registers",
			more:     "old: it acknowledges writes and shows what it had before. other: it shows a value that nobody wrote. silent: it answers nothing. split: it shows readers another value, an old one and the true one in turns. Signed registers bear this (`up --registers signed`), and `status` names the liar. Plain registers believe it, and keep the false value after `heal`. The node's companies stay honest. " + onlyWithDrills,
			examples: []string{"lie 2 silent --for 1s"}},
		{name: "corrupt", forms: []string{"ID [--seed NUMBER] [--yes]"}, run: (*Shell).corrupt, effects: []effect{noChange}, long: true,
			does:     "flips bits in the files of a dead node, and says where",
			more:     "The node then refuses to start, and says what is wrong. `revive ID --wipe` brings it back. The same seed flips the same bits of the same files. An interactive shell asks first. " + onlyWithDrills,
			examples: []string{"corrupt 2", "corrupt 2 --seed 7"}},
		{name: "faults", forms: []string{""}, run: (*Shell).faults, effects: []effect{noChange},
			does:     "lists the faults that are active, and their time left",
			more:     "Killed and frozen nodes are listed, too, but without a number: `revive` and `resume` end those.",
			examples: []string{"faults"}},
		{name: "heal", forms: []string{"[FAULT]", "disk [" + diskKinds + "]"}, run: (*Shell).heal, effects: []effect{noChange},
			does:     "ends faults: all, one by its number, or one kind",
			more:     "Dead nodes stay dead (use `revive`), frozen ones stay frozen (use `resume`), and damaged files stay damaged.",
			examples: []string{"heal", "heal 3", "heal partition", "heal disk full"}},
	}
}

const (
	asksFirst      = "If a company would lose its majority, an interactive shell asks first. "
	outside        = "The fault lasts until `heal`, also if the node is killed and revived. Several faults add up. All end with the cluster, even with --data. Only traffic between nodes is affected, not that of this shell or the launcher. With a topology, only its links can have faults."
	onlyWithDrills = "A cluster with --data refuses faults that can damage the data, unless it was started with --drills."
)

// fault begins what the verb and its words describe.
func (s *Shell) fault(c *call) (result, error) {
	words := named(c.args, func(w word) string { return w.text })
	lasts, err := c.lasting()
	if err != nil {
		return result{}, err
	}
	if s.opt.Control == nil {
		return result{}, noControl("break a link, disk or clock of")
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
	r := result{text: fmt.Sprintf("fault %d: %s%s\n", f.ID, f.Fault, until(f)), fields: []field{{"id", f.ID}, {"kind", f.Kind}, {"fault", f.Fault}}}
	if f.LeftMS > 0 {
		r.fields = append(r.fields, field{"left_ms", f.LeftMS})
	}
	if c.verb.name == "lie" && words[1] != "silent" {
		if d, err := s.heap.Directory(c.ctx); err == nil && !d.Settings.Signed {
			r.note = "the registers of this cluster are plain, and believe a liar; signed ones do not: `dmalloc up -n 4 --registers signed`"
		}
	}
	return r, nil
}

// lasting returns the value of --for, or 0 without it.
func (c *call) lasting() (time.Duration, error) {
	w, ok := c.option("--for")
	if !ok {
		return 0, nil
	}
	lasts, err := time.ParseDuration(w.text)
	if err != nil || lasts <= 0 {
		return 0, message.Errorf(message.InvalidArgument, "%s is not a length for --for: use a number above 0 with a unit, such as 5s", message.Quote(w.text))
	}
	return lasts, nil
}

// until says when a fault ends by itself.
func until(f client.Fault) string {
	if f.LeftMS == 0 {
		return ""
	}
	return fmt.Sprintf(", for another %v", time.Duration(f.LeftMS)*time.Millisecond)
}

func (s *Shell) faults(c *call) (result, error) {
	if s.opt.Control == nil {
		return result{}, noControl("break or heal")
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
			r.note = "still there: " + health.OnPurpose(left, nil)
		}
	}
	return r, nil
}

// faultTable shows faults under a name.
func faultTable(name string, all []client.Fault) result {
	r := result{fields: []field{{name, some(all)}}, columns: []string{"id", "fault", "left_ms"}, right: []bool{true, false, true}}
	for _, f := range all {
		left := ""
		if f.LeftMS > 0 {
			left = plain(f.LeftMS)
		}
		id := ""
		if f.ID != 0 {
			id = plain(f.ID)
		}
		r.rows = append(r.rows, []string{id, f.Fault, left})
	}
	return r
}

func (s *Shell) corrupt(c *call) (result, error) {
	id, err := parseID(c.args[0].text)
	if err != nil {
		return result{}, err
	}
	seed := uint64(0)
	if w, ok := c.option("--seed"); ok {
		if seed, err = message.ParseNumber(w.text); err != nil || seed == 0 {
			return result{}, message.Errorf(message.InvalidArgument, "%s is not a seed: use a whole number from 1", message.Quote(w.text))
		}
	}
	if s.opt.Control == nil {
		return result{}, noControl("corrupt the files of")
	}
	if err := s.confirm(c, "This damages the files of node "+id.String()+"."); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	d, err := s.opt.Control.Corrupt(ctx, id, seed)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"node", id}, {"seed", d.Seed}, {"flips", some(d.Flips)}}, columns: []string{"file", "offset", "bit"}, right: []bool{false, true, true},
		note: fmt.Sprintf("%s flipped in the files of node %s, with seed %d", count(len(d.Flips), "bit"), id, d.Seed)}
	for _, f := range d.Flips {
		r.rows = append(r.rows, []string{f.File, plain(f.Offset), plain(f.Bit)})
	}
	return r, nil
}
