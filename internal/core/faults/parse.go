package faults

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// form is the syntax of one fault command.
type form struct {
	prefix  string // the keywords that start the command
	usage   string
	example string
	args    int // number of words after the prefix
	parse   func(p *parser, words []string) Fault
}

func forms() []form {
	return []form{
		{"partition", "partition A,B|C,D", "partition 0,1|2,3,4 or partition 0>1", 1, (*parser).partition},
		{"slow", "slow A B DURATION", "slow 0 1 50ms", 3, (*parser).slow},
		{"drop replies", "drop replies NODE PERCENT", "drop replies 2 30%", 2, (*parser).dropReplies}, // must precede its prefix, "drop"
		{"drop", "drop A B PERCENT", "drop 0 1 10%", 3, (*parser).drop},
		{"disk full", "disk full NODE", "disk full 2", 1, (*parser).diskFull},
		{"disk slow", "disk slow NODE DURATION", "disk slow 2 100ms", 2, (*parser).diskSlow},
		{"clock", "clock NODE OFFSET", "clock 2 +2s", 2, (*parser).clock},
		{"lie", "lie NODE old|other|silent|split", "lie 2 old", 2, (*parser).lie},
		{"raft hold", "raft hold COMPANY", "raft hold 1", 1, (*parser).hold},
	}
}

// Usages returns the syntax of each fault command, for help and completion.
func Usages() []string {
	var all []string
	for _, f := range forms() {
		all = append(all, f.usage)
	}
	return all
}

// Parse parses the words of a fault command for a cluster with the given number of nodes. Error messages are a single line.
func Parse(words []string, nodes int) (Fault, error) {
	if len(words) == 0 {
		return Fault{}, message.Errorf(message.InvalidArgument, "no fault specified: expected one of %s", strings.Join(Usages(), "; "))
	}

	p := &parser{nodes: nodes}
	for _, f := range forms() {
		keywords := strings.Fields(f.prefix)
		if len(words) < len(keywords) || !slices.Equal(words[:len(keywords)], keywords) {
			continue
		}

		rest := words[len(keywords):]
		if len(rest) != f.args {
			return Fault{}, message.Errorf(message.InvalidArgument, "wrong number of arguments for %s: expected %d, got %d; usage: %s, for example %s", f.prefix, f.args, len(rest), f.usage, f.example)
		}
		fault := f.parse(p, rest)
		if p.err != nil {
			return Fault{}, p.err
		}
		return fault, nil
	}

	// No form matches. "disk" begins two of them, so it gets a more specific error.
	if words[0] == "disk" {
		found := "nothing"
		if len(words) > 1 {
			found = message.Quote(words[1])
		}
		return Fault{}, message.Errorf(message.InvalidArgument, "expected full or slow after disk, but got %s; use `disk full NODE` or `disk slow NODE DURATION`", found)
	}
	return Fault{}, message.Errorf(message.InvalidArgument, "unknown fault %s: expected one of %s", message.Quote(words[0]), strings.Join(Usages(), "; "))
}

// parser parses the arguments of a command, and records the first error.
type parser struct {
	nodes int
	err   error
}

func (p *parser) fail(code message.Code, format string, args ...any) {
	if p.err == nil {
		p.err = message.Errorf(code, format, args...)
	}
}

// node parses the ID of an existing node. A number that is too large to parse counts as a node that does not exist.
func (p *parser) node(word string) message.NodeID {
	n, err := message.ParseNumber(word)
	switch {
	case err != nil && !errors.Is(err, strconv.ErrRange):
		p.fail(message.InvalidArgument, "invalid node %s: expected a node ID; run `nodes` to list the nodes", message.Quote(word))
	case err != nil || n >= uint64(max(p.nodes, 0)) || n >= message.MaxNodes:
		p.fail(message.NoSuchNode, "node %s does not exist: the cluster has %d nodes, numbered from 0", message.Quote(word), p.nodes)
	}
	return message.NodeID(n)
}

// pair parses the two ends of a link.
func (p *parser) pair(a, b string) (message.NodeID, message.NodeID) {
	n, m := p.node(a), p.node(b)
	if n == m {
		p.fail(message.InvalidArgument, "both ends of the link are node %s; specify two different nodes", n)
	}
	return n, m
}

func (p *parser) delay(word string) time.Duration {
	d, err := message.ParseDuration(word)
	switch {
	case err != nil:
		p.fail(message.InvalidArgument, "invalid duration %s: expected a number with a unit, such as 50ms or 1s", message.Quote(word))
	case d <= 0:
		p.fail(message.InvalidArgument, "invalid delay %s: it must be positive; to remove a fault, run `heal`", d)
	case d > MaxDelay:
		p.fail(message.InvalidArgument, "the delay is %s, but the limit is %s; use a shorter delay, partition the link or kill the node", d, MaxDelay)
	}
	return d
}

func (p *parser) slow(w []string) Fault {
	a, b := p.pair(w[0], w[1])
	return Fault{Kind: Slow, Node: a, Other: b, By: p.delay(w[2])}
}

func (p *parser) drop(w []string) Fault {
	a, b := p.pair(w[0], w[1])
	return Fault{Kind: Drop, Node: a, Other: b, Loss: p.loss(w[2], "messages")}
}

func (p *parser) dropReplies(w []string) Fault {
	return Fault{Kind: DropReplies, Node: p.node(w[0]), Loss: p.loss(w[1], "replies")}
}

// loss parses a loss rate in percent. of names what is lost, for error messages.
func (p *parser) loss(word, of string) float64 {
	number, ok := strings.CutSuffix(word, "%")
	loss, err := strconv.ParseFloat(number, 64)
	switch {
	case !ok || err != nil || math.IsNaN(loss):
		p.fail(message.InvalidArgument, "invalid loss rate %s for %s: expected a percentage such as 10%%", message.Quote(word), of)
	case loss <= 0 || loss > 100:
		p.fail(message.InvalidArgument, "invalid loss rate %s for %s: it must be greater than 0%% and at most 100%%", message.Quote(word), of)
	}
	return loss
}

func (p *parser) diskFull(w []string) Fault { return Fault{Kind: DiskFull, Node: p.node(w[0])} }

func (p *parser) diskSlow(w []string) Fault {
	return Fault{Kind: DiskSlow, Node: p.node(w[0]), By: p.delay(w[1])}
}

func (p *parser) clock(w []string) Fault {
	f := Fault{Kind: Clock, Node: p.node(w[0])}
	by, err := message.ParseDuration(w[1])
	switch {
	case err != nil:
		p.fail(message.InvalidArgument, "invalid clock offset %s: expected a signed number with a unit, such as +2s or -500ms", message.Quote(w[1]))
	case by == 0:
		p.fail(message.InvalidArgument, "the clock offset must not be 0; to remove a fault, run `heal`")
	case by > MaxClock || by < -MaxClock:
		p.fail(message.InvalidArgument, "the clock offset is %s, but the limit is %s in either direction", by, MaxClock)
	}
	f.By = by
	return f
}

func (p *parser) lie(w []string) Fault {
	f := Fault{Kind: Lying, Node: p.node(w[0]), Lie: Lie(slices.Index(Lies(), w[1]) + 1)} // an unknown mode gives 0
	if f.Lie == 0 {
		p.fail(message.InvalidArgument, "invalid lie mode %s: expected old, other, silent or split", message.Quote(w[1]))
	}
	return f
}

func (p *parser) hold(w []string) Fault {
	id, err := message.ParseNumber(w[0])
	if err != nil || id > message.MaxCompany {
		p.fail(message.InvalidArgument, "invalid company %s: expected a company ID; run `companies` to list the companies", message.Quote(w[0]))
	}
	return Fault{Kind: Hold, Company: message.CompanyID(id)}
}

// partition parses groups of nodes, such as 0,1|2,3 or 0>1.
func (p *parser) partition(w []string) Fault {
	f := Fault{Kind: Partition}
	sep := "|"
	if strings.Contains(w[0], ">") {
		f.Kind = OneWay
		sep = ">"
		if strings.Contains(w[0], "|") || strings.Count(w[0], ">") > 1 {
			p.fail(message.InvalidArgument, "invalid partition %s: use either A>B (one direction) or A|B (both directions) in one command", message.Quote(w[0]))
		}
	}

	seen := map[message.NodeID]bool{}
	for _, words := range strings.Split(w[0], sep) {
		var group []message.NodeID
		for _, word := range strings.Split(words, ",") {
			if word == "" {
				p.fail(message.InvalidArgument, "invalid partition %s: a group or a node ID is empty; expected a form such as 0,1|2,3", message.Quote(w[0]))
			}
			n := p.node(word)
			if seen[n] {
				p.fail(message.InvalidArgument, "node %s is listed twice; a node can be in only one group of a partition", n)
			}
			if p.err != nil {
				return f
			}
			seen[n] = true
			group = append(group, n)
		}
		slices.Sort(group)
		f.Groups = append(f.Groups, group)
	}
	if len(f.Groups) > 1 {
		return f
	}

	var rest []message.NodeID // a single group is cut off from all other nodes
	for i := range min(p.nodes, message.MaxNodes) {
		if n := message.NodeID(i); !seen[n] {
			rest = append(rest, n)
		}
	}
	if len(rest) == 0 {
		p.fail(message.InvalidArgument, "invalid partition %s: its only group has all the nodes; leave some out, or separate groups as in 0,1|2", message.Quote(w[0]))
	}
	f.Groups = append(f.Groups, rest)
	return f
}
