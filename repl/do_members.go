package repl

import (
	"fmt"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// memberVerbs are the commands by which nodes come and go.
func memberVerbs() []verb {
	return []verb{
		{name: "node", destructive: true, forms: []string{"add [HOST]", "remove ID"}, run: (*Shell).member, effects: []effect{noChange}, long: true,
			does: "add or remove a node",
			each: []string{
				"start a new node and wait until it has joined",
				"move a node's data to other nodes, then stop it",
			},
			more:     "A new node runs on HOST, or in the next free slot of the hostfile. Companies then move to it automatically, two at a time; `companies` shows the progress. A node can be removed while it is down, and its number is never reused. A launcher deletes the node's files. Ctrl-C stops waiting but does not cancel the removal; run `node remove ID` again to keep waiting. `node add` needs a launcher; without one, start `dmalloc node` on the new host.",
			examples: []string{"node add", "node remove 3"}},
		recoverVerb(),
		upgradeVerb(),
	}
}

// member is `node` with one of its words.
func (s *Shell) member(c *call) (result, error) {
	do := map[string]func(*Shell, *call) (result, error){"add": (*Shell).addNode, "remove": (*Shell).removeNode}[c.args[0].text]
	if do == nil {
		return result{}, c.usage("unknown subcommand %s: expected add or remove", message.Quote(c.args[0].text))
	}
	if s.opt.Control == nil {
		return result{}, message.Errorf(message.Unsupported, "cannot %s a node: this shell has no launcher; use the shell of `dmalloc up`, or run `dmalloc node --join HOST:PORT` on the new node's machine", c.args[0].text)
	}
	r, err := do(s, c)
	r.fields = append([]field{{"action", c.args[0].text}}, r.fields...)
	return r, err
}

func (s *Shell) addNode(c *call) (result, error) {
	host := ""
	if len(c.args) > 1 {
		host = c.args[1].text
	}
	begin := s.now()
	c.meter.set("starting a node")
	n, err := s.opt.Control.AddNode(c.ctx, host, c.meter.step)
	if err != nil {
		return result{}, err
	}
	took := s.now().Sub(begin).Round(time.Millisecond)
	return result{text: fmt.Sprintf("node %s joined at %s in %v; companies are moving to it\n", n.ID, format.Escape(n.Address, false), took),
		fields: []field{{"node", n.ID}, {"address", n.Address}, {"http", n.HTTP}, {"host", n.Host}, {"pid", n.Pid}}}, nil
}

func (s *Shell) removeNode(c *call) (result, error) {
	id, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	begin := s.now()
	c.meter.set("removing node %s", id)
	last := ""
	r, err := s.opt.Control.RemoveNode(c.ctx, id, func(text string) {
		if text != last {
			c.meter.step(text)
		}
		last = text
	})
	if err != nil && c.ctx.Err() != nil { // the waiting was canceled, and nothing else
		s.con.say(format.Gray, "note: "+err.Error())
	}
	if err != nil {
		return result{}, err
	}
	took := s.now().Sub(begin).Round(time.Millisecond)
	return result{text: fmt.Sprintf("node %s left the cluster in %v; it owned %s\n", id, took, shares(r.Of)),
		fields: []field{{"node", id}, {"moved", r.Of}}, note: r.Note}, nil
}

// shares counts the companies that a node owned, the directory too.
func shares(n int) string {
	switch n {
	case 0:
		return "no companies"
	case 1:
		return "1 company"
	}
	return fmt.Sprintf("%d companies", n)
}
