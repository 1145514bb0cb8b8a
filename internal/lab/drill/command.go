package drill

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// maxFaultDuration bounds every duration in a command. A longer one probably has the wrong unit.
const maxFaultDuration = time.Hour

// Role says how a victim is chosen when its fault is injected.
type Role string

const (
	Leader Role = "leader" // a company's leader
	Backup Role = "backup" // one of a company's followers
	Any    Role = "any"    // any node
	Newest Role = "newest" // the node that joined last
	Same   Role = ""       // the node that was chosen earlier for the same victim number
)

// NodeRef names a node in a command. It is either a node ID or, in a plan, a victim: a placeholder that is resolved when the fault is
// injected. @leader:2#5 defines victim 5 as the leader of company 2, and later commands refer to it as @#5.
type NodeRef struct {
	Node    message.NodeID
	Victim  int // numbered from 1; 0 means that Node is set
	Role    Role
	Company message.CompanyID
}

// nodeRef returns the NodeRef for a node ID.
func nodeRef(n message.NodeID) NodeRef { return NodeRef{Node: n} }

func (w NodeRef) String() string {
	switch {
	case w.Victim == 0:
		return w.Node.String()
	case w.Role == Leader || w.Role == Backup:
		return fmt.Sprintf("@%s:%s#%d", w.Role, w.Company, w.Victim)
	}
	return fmt.Sprintf("@%s#%d", w.Role, w.Victim)
}

// parseNodeRef parses a node ID, or a victim of the form @ROLE[:COMPANY]#NUMBER.
func parseNodeRef(s string) (NodeRef, error) {
	if !strings.HasPrefix(s, "@") {
		n, err := strconv.ParseUint(s, 10, 32)
		if err != nil || n >= message.MaxNodes {
			return NodeRef{}, message.Errorf(message.InvalidArgument,
				"invalid node %s: expected a node ID; run `nodes` to list the nodes", message.Quote(s))
		}
		return nodeRef(message.NodeID(n)), nil
	}

	bad := message.Errorf(message.InvalidArgument,
		"invalid target %s: expected @leader:COMPANY#N, @backup:COMPANY#N, @any#N, @newest#N or @#N", message.Quote(s))
	role, number, ok := strings.Cut(s[1:], "#")
	victim, err := strconv.Atoi(number)
	if !ok || err != nil || victim < 1 {
		return NodeRef{}, bad
	}

	role, company, hasCompany := strings.Cut(role, ":")
	w := NodeRef{Victim: victim, Role: Role(role)}
	switch w.Role {
	case Leader, Backup:
		c, err := strconv.ParseUint(company, 10, 32)
		if err != nil || c > message.MaxCompany {
			return NodeRef{}, bad
		}
		w.Company = message.CompanyID(c)
	case Any, Newest, Same:
		if hasCompany {
			return NodeRef{}, bad
		}
	default:
		return NodeRef{}, bad
	}
	return w, nil
}

// Command is one line of a script, in the shell's syntax.
type Command struct {
	Verb    string        // one of the verbs in syntaxes
	Nodes   []NodeRef     // the nodes it names, in order
	Groups  [][]NodeRef   // the sides of a partition; for reg spread, one group with the new register replicas
	Rest    bool          // a further group, written @rest, has all nodes that Groups does not name; only in plans
	Inward  bool          // that group is the first, as in @rest>0; otherwise it is the last, as in 0|@rest
	OneWay  bool          // only traffic from the first group to the second is cut, as in 0>1
	Amount  time.Duration // for slow, disk slow and clock; negative only for clock
	Lose    int           // loss rate in percent, for drop and drop replies
	Lie     string        // the lie mode
	Wipe    bool          // revive without the node's files
	Power   bool          // kill by a power failure
	Machine bool          // kill or pause the node's mapd too
	For     time.Duration // the fault expires after this long; 0 means never
	Seed    uint64        // for corrupt; 0 lets the launcher choose
	// Memory says that a corrupt hits a running node. The line does not show that, so ParseScript infers it from the earlier ones.
	Memory bool
}

// operand is the type of a command's positional argument.
type operand uint8

const (
	nodeOperand operand = iota
	groupsOperand
	nodeListOperand // comma-separated
	durationOperand
	offsetOperand
	percentOperand
	lieOperand
)

// syntax describes the arguments of a verb.
type syntax struct {
	verb     string
	kind     Kind // the kind of fault that the verb starts if it has no options; "" if the verb only ends faults
	operands []operand
	timed    bool // takes --for
}

// syntaxes lists the verbs that a script may use. The columns are verb, kind, operands and timed.
func syntaxes() []syntax {
	return []syntax{
		{"kill", Kill, []operand{nodeOperand}, true},
		{"kill all", Power, nil, true},
		{"revive", "", []operand{nodeOperand}, false},
		{"pause", Pause, []operand{nodeOperand}, true},
		{"resume", "", []operand{nodeOperand}, false},
		{"partition", Partition, []operand{groupsOperand}, true},
		{"slow", Slow, []operand{nodeOperand, nodeOperand, durationOperand}, true},
		{"drop", Drop, []operand{nodeOperand, nodeOperand, percentOperand}, true},
		{"drop replies", DropReplies, []operand{nodeOperand, percentOperand}, true},
		{"disk full", DiskFull, []operand{nodeOperand}, true},
		{"disk slow", DiskSlow, []operand{nodeOperand, durationOperand}, true},
		{"corrupt", Corrupt, []operand{nodeOperand}, false},
		{"clock", Clock, []operand{nodeOperand, offsetOperand}, true},
		{"lie", Lie, []operand{nodeOperand, lieOperand}, true},
		{"reg spread", "reg spread", []operand{nodeListOperand}, false},
		{"node add", Join, nil, false},
		{"node remove", Leave, []operand{nodeOperand}, false},
		{"heal", "", nil, false},
	}
}

func syntaxOf(verb string) (syntax, bool) {
	all := syntaxes()
	i := slices.IndexFunc(all, func(f syntax) bool { return f.verb == verb })
	if i < 0 {
		return syntax{}, false
	}
	return all[i], true
}

// String formats the command as a script line.
func (c Command) String() string {
	words := []string{c.Verb}
	f, _ := syntaxOf(c.Verb)
	nodes := c.Nodes
	for _, o := range f.operands {
		switch o {
		case nodeOperand:
			if len(nodes) > 0 {
				words = append(words, nodes[0].String())
				nodes = nodes[1:]
			}
		case groupsOperand, nodeListOperand:
			words = append(words, c.groups())
		case durationOperand:
			words = append(words, c.Amount.String())
		case offsetOperand:
			words = append(words, withSign(c.Amount))
		case lieOperand:
			words = append(words, c.Lie)
		case percentOperand:
			words = append(words, strconv.Itoa(c.Lose)+"%")
		}
	}

	if c.Wipe {
		words = append(words, "--wipe")
	}
	if c.Power {
		words = append(words, "--power")
	}
	if c.Machine {
		words = append(words, "--machine")
	}
	if c.Seed != 0 {
		words = append(words, "--seed", strconv.FormatUint(c.Seed, 10))
	}
	if c.For > 0 {
		words = append(words, "--for", c.For.String())
	}
	return strings.Join(words, " ")
}

func withSign(d time.Duration) string {
	if d < 0 {
		return d.String()
	}
	return "+" + d.String()
}

// groups formats c.Groups in the syntax that parseGroups reads.
func (c Command) groups() string {
	groups := make([]string, len(c.Groups))
	for i, g := range c.Groups {
		groups[i] = history.Join(g, ",", NodeRef.String)
	}
	if c.Inward {
		groups = slices.Insert(groups, 0, "@rest")
	} else if c.Rest {
		groups = append(groups, "@rest")
	}
	if c.OneWay {
		return strings.Join(groups, ">")
	}
	return strings.Join(groups, "|")
}

// ParseCommand parses one script line.
func ParseCommand(line string) (Command, error) {
	words := strings.Fields(line)
	if len(words) == 0 {
		return Command{}, message.Errorf(message.InvalidArgument, "empty command: expected a fault such as kill, pause or partition, or heal")
	}

	// Find the verb, which has one word or two.
	verb, rest := words[0], words[1:]
	if len(rest) > 0 {
		twoWords := verb + " " + rest[0]
		_, known := syntaxOf(twoWords)
		needsSecondWord := verb == "disk" || verb == "reg" || verb == "node" // so that the error below quotes both words
		if known || needsSecondWord {
			verb = twoWords
			rest = rest[1:]
		}
	}
	f, ok := syntaxOf(verb)
	if !ok {
		return Command{}, message.Errorf(message.InvalidArgument,
			"unknown fault %s: expected kill, revive, pause, resume, partition, slow, drop, disk full, disk slow, corrupt, "+
				"clock, lie, reg spread, node add, node remove or heal", message.Quote(verb))
	}

	// Take out the options. The words that remain are the operands.
	c := Command{Verb: verb}
	rest, err := c.parseOptions(f, rest)
	if err != nil {
		return Command{}, err
	}
	if verb == "kill all" && !c.Power {
		return Command{}, message.Errorf(message.InvalidArgument, "`kill all` requires --power")
	}

	if len(rest) != len(f.operands) {
		return Command{}, message.Errorf(message.InvalidArgument,
			"wrong number of arguments for %s: expected %d, but %s has %d",
			verb, len(f.operands), message.Quote(line), len(rest))
	}
	for i, o := range f.operands {
		if err := c.parseOperand(o, rest[i]); err != nil {
			return Command{}, err
		}
	}
	if len(c.Nodes) == 2 && c.Nodes[0] == c.Nodes[1] {
		return Command{}, message.Errorf(message.InvalidArgument,
			"%s %s: a node has no link to itself; specify two different nodes", verb, c.Nodes[0])
	}
	return c, nil
}

// parseOptions parses --wipe, --power, --machine, --seed and --for, and returns the remaining words. An option that is repeated or
// does not apply to the verb matches none of the first cases, and is reported as invalid.
func (c *Command) parseOptions(f syntax, words []string) ([]string, error) {
	var rest []string
	for i := 0; i < len(words); i++ {
		switch {
		case words[i] == "--wipe" && f.verb == "revive" && !c.Wipe:
			c.Wipe = true
		case words[i] == "--power" && strings.HasPrefix(f.verb, "kill") && !c.Power:
			c.Power = true
		case words[i] == "--machine" && (f.verb == "kill" || f.verb == "pause") && !c.Machine:
			c.Machine = true
		case words[i] == "--seed" && f.verb == "corrupt" && c.Seed == 0 && i+1 < len(words):
			i++
			seed, err := message.ParseNumber(words[i])
			if err != nil || seed == 0 {
				return nil, message.Errorf(message.InvalidArgument, "invalid seed %s: expected a positive integer", message.Quote(words[i]))
			}
			c.Seed = seed
		case words[i] == "--for" && f.timed && c.For == 0 && i+1 < len(words):
			i++
			d, err := parseDuration(words[i])
			if err != nil {
				return nil, err
			}
			c.For = d
		case strings.HasPrefix(words[i], "--"):
			return nil, message.Errorf(message.InvalidArgument,
				"option %s is not valid for %s; --for TIME applies to faults that can expire, --wipe to revive, "+
					"--power to kill, --machine to kill and pause, and --seed to corrupt", message.Quote(words[i]), f.verb)
		default:
			rest = append(rest, words[i])
		}
	}
	return rest, nil
}

// parseOperand parses s as an operand of type o, and stores it in the field of c for that type.
func (c *Command) parseOperand(o operand, s string) (err error) {
	switch o {
	case nodeOperand:
		var w NodeRef
		w, err = parseNodeRef(s)
		c.Nodes = append(c.Nodes, w)
	case groupsOperand:
		err = c.parseGroups(s)
	case nodeListOperand:
		errDuplicate := message.Errorf(message.InvalidArgument, "invalid node list %s: a node is listed twice", message.Quote(s))
		err = c.parseGroup(s, errDuplicate)
	case durationOperand:
		c.Amount, err = parseDuration(s)
	case offsetOperand:
		c.Amount, err = parseOffset(s)
	case lieOperand:
		c.Lie = s
		if !slices.Contains(faults.Lies(), s) {
			return message.Errorf(message.InvalidArgument, "invalid lie mode %s: expected old, other, silent or split", message.Quote(s))
		}
	case percentOperand:
		n, e := strconv.Atoi(strings.TrimSuffix(s, "%"))
		if e != nil || !strings.HasSuffix(s, "%") || n < 1 || n > 100 {
			return message.Errorf(message.InvalidArgument, "invalid loss rate %s: expected 1%% to 100%%", message.Quote(s))
		}
		c.Lose = n
	}
	return err
}

func parseDuration(s string) (time.Duration, error) {
	d, err := message.ParseDuration(s)
	if err != nil || d <= 0 || d > maxFaultDuration {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid duration %s: expected a value such as 50ms or 5s, up to %v", message.Quote(s), maxFaultDuration)
	}
	return d, nil
}

func parseOffset(s string) (time.Duration, error) {
	d, err := message.ParseDuration(s)
	inRange := err == nil && d != 0 && d.Abs() <= maxFaultDuration
	if !inRange || (s[0] != '+' && s[0] != '-') {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid clock offset %s: expected a signed value such as +2s or -2s, up to %v", message.Quote(s), maxFaultDuration)
	}
	return d, nil
}

// parseGroups parses the sides of a partition. "@rest" may be the last side, or the first side of a one-way partition.
func (c *Command) parseGroups(s string) error {
	bad := func(why string) error {
		return message.Errorf(message.InvalidArgument,
			"invalid partition %s: %s; expected a form such as 0,1|2,3,4, or 0>1 for one direction", message.Quote(s), why)
	}

	parts := strings.Split(s, "|")
	if strings.Contains(s, ">") {
		c.OneWay = true
		parts = strings.Split(s, ">")
	}
	if len(parts) < 2 || (c.OneWay && len(parts) != 2) {
		return bad("it must have two sides")
	}

	for i, p := range parts {
		if p == "@rest" && i == 0 && c.OneWay {
			c.Rest = true
			c.Inward = true
			continue
		}
		if p == "@rest" && i == len(parts)-1 && !c.Inward { // in @rest>@rest, the second fails below as an invalid target
			c.Rest = true
			break
		}
		if err := c.parseGroup(p, bad("a node is listed twice")); err != nil {
			return err
		}
	}
	return nil
}

// parseGroup adds a comma-separated list of nodes to c.Groups. It returns errDuplicate if a node is named twice in the command.
func (c *Command) parseGroup(s string, errDuplicate error) error {
	var group []NodeRef
	for name := range strings.SplitSeq(s, ",") {
		w, err := parseNodeRef(name)
		if err != nil {
			return err
		}
		if slices.Contains(group, w) || slices.Contains(c.nodes(), w) {
			return errDuplicate
		}
		group = append(group, w)
	}
	c.Groups = append(c.Groups, group)
	return nil
}
