package repl

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// This file is the only place that knows how users may name nodes: as 1, as n1, or as `leader`. Before a command runs, resolveNodes
// rewrites its node arguments as plain numbers.

// leaderWord stands for the leader of the company that holds `_`.
const leaderWord = "leader"

// defaultCompany is the current company until `_` has a value.
const defaultCompany message.CompanyID = 1

// nodeTokens are the placeholders whose values are nodes.
var nodeTokens = []string{"ID", "NODE", "NODES", "A", "B"}

// groupMember matches one node in a list or a partition.
var groupMember = regexp.MustCompile(`[^,|>]+`)

var (
	groupWord    = regexp.MustCompile(`^([nN]?\d+|` + leaderWord + `|[,|>\s])+$`) // a part of a partition, and not, say, a duration
	groupPadding = regexp.MustCompile(`\s*([,|>])\s*`)                            // a separator with the spaces around it
)

// joinGroups makes one word of a partition that has spaces, as in `n0 | n1 n2`. A space between two nodes stands for a comma.
func (c *Command) joinGroups() {
	takesGroups := func(f form) bool { return len(f.words) == 1 && f.words[0].text == "GROUPS" }
	if !slices.ContainsFunc(c.candidates(), takesGroups) {
		return
	}

	var parts []string
	for len(parts) < len(c.Args) && groupWord.MatchString(c.Args[len(parts)].Text) {
		parts = append(parts, c.Args[len(parts)].Text)
	}
	if len(parts) > 0 {
		unpadded := groupPadding.ReplaceAllString(strings.Join(parts, " "), "$1")
		nodes := strings.Fields(unpadded)
		c.Args = slices.Concat([]Word{{Text: strings.Join(nodes, ",")}}, c.Args[len(parts):])
	}
}

// resolveNodes rewrites n1 and leader as numbers, and splits 1,2 into two arguments where a form takes several nodes. It leaves
// invalid words for the command to report.
func (s *Shell) resolveNodes(c *Call) (err error) {
	forms := slices.DeleteFunc(c.candidates(), func(f form) bool { return !f.accepts(c.Args, c.HasTail) })
	if len(forms) == 0 {
		return nil
	}

	// resolve returns the number for one node. It stores a failure to find the leader in err.
	var leader string // looked up at most once
	resolve := func(w string) string {
		if w == leaderWord {
			if leader == "" && err == nil {
				leader, err = s.currentLeader(c)
			}
			return leader
		}
		if id, invalid := ParseNode(w); invalid == nil {
			return id.String()
		}
		return w
	}

	var args []Word
	for i, w := range c.Args {
		t, _ := forms[0].at(i)
		isNode := slices.Contains(nodeTokens, t.text)
		switch {
		case isNode && t.many:
			for text := range strings.SplitSeq(strings.TrimSuffix(w.Text, ","), ",") {
				args = append(args, Word{Text: resolve(text)})
			}
			continue
		case isNode, t.text == "GROUPS":
			w.Text = groupMember.ReplaceAllStringFunc(w.Text, resolve)
		}
		args = append(args, w)
	}
	c.Args = args
	return err
}

// CurrentCompany returns the company that holds the latest value of `_`, or company 1 if it never had one. A command that acts
// on the company, rather than showing it, must first call CheckCurrentCompany.
func (s *Shell) CurrentCompany() message.CompanyID {
	if id, ok := s.last.Address.Company(); ok && s.hasLast {
		return id
	}
	return defaultCompany
}

// CheckCurrentCompany must be called before c acts on the company of `_`. It fails if `_` is unset. It asks for confirmation if the
// company may not be the one that the user has in mind, because `_` is in doubt or a listing has moved it.
//
// The other arguments are for messages. word is what refers to the company, such as "leader". instead is what the user can give in
// its place, such as "a node number".
func (s *Shell) CheckCurrentCompany(c *Call, word, instead string) error {
	if why := s.unset[LastAddress].why; why != "" {
		return message.Errorf(message.InvalidArgument, "`%s` refers to the company of _, which is not set, because %s; give %s", word, why, instead)
	}

	// These commands use a node only to send it a request or to select rows, so a wrong guess cannot disrupt the cluster.
	onlyAsksNode := c.Verb.runsItsTail() || slices.Contains(onCommands, c.Verb.Name)
	if onlyAsksNode {
		return nil
	}

	chosen := cmp.Or(s.chosenCompany, defaultCompany)
	current := s.CurrentCompany()
	var err error
	switch {
	case s.inDoubt(LastAddress):
		err = s.confirmDoubtful(c, doubtfulUse{
			reference: LastAddress,
			word:      "`" + word + "` refers to the company of _, which",
			target:    "company " + current.String(),
			instead:   instead,
		})
	case current != chosen:
		surprise := fmt.Sprintf("A listing has moved _ to its last row, so `%s` no longer refers to company %s.", word, chosen)
		err = s.Confirm(c, fmt.Sprintf("%s\n`%s` will act on company %s.", surprise, c.FullName(), current))
	}
	if err != nil {
		return err
	}

	s.chosenCompany = current
	return nil
}

// currentLeader returns the number of the node that leads CurrentCompany, and tells the user which it is.
func (s *Shell) currentLeader(c *Call) (string, error) {
	if err := s.CheckCurrentCompany(c, leaderWord, "a node number"); err != nil {
		return "", err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	companies, err := s.Heap.Companies(ctx)
	if err != nil {
		return "", err
	}

	id := s.CurrentCompany()
	for _, x := range companies {
		if x.ID == id && x.Leader != nil {
			s.Console.Say(format.Gray, fmt.Sprintf("note: the leader of company %s is node %s", id, *x.Leader))
			return x.Leader.String(), nil
		}
	}
	return "", message.Errorf(message.Unavailable, "company %s has no leader now; nothing was changed; give a node number, or run `status`", id)
}

// ParseNode parses a node number, with or without the n that the prompt shows.
func ParseNode(w string) (message.NodeID, error) {
	n, err := message.ParseNumber(strings.TrimPrefix(strings.ToLower(w), "n"))
	tooLarge := errors.Is(err, strconv.ErrRange) || (err == nil && n >= message.MaxNodes)
	switch {
	case tooLarge:
		return 0, message.Errorf(message.NoSuchNode, "node %s does not exist; run `nodes` to list the nodes", message.Quote(w))
	case err != nil:
		return 0, message.Errorf(message.InvalidArgument, "invalid node number %s; run `nodes` to list the nodes", message.Quote(w))
	}
	return message.NodeID(n), nil
}

// ParseNodes parses a list of different nodes.
func ParseNodes(words []Word) (all []message.NodeID, _ error) {
	for _, w := range words {
		id, err := ParseNode(w.Text)
		if err != nil {
			return nil, err
		}
		if slices.Contains(all, id) {
			return nil, message.Errorf(message.InvalidArgument, "node %s is listed twice; list each node once", id)
		}
		all = append(all, id)
	}
	return all, nil
}
