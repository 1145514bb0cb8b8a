package repl

import (
	"context"
	"slices"
	"strings"

	"dmalloc/client/admin"
	"dmalloc/message"
)

// onCommands are the commands that one node can serve alone. The others need several nodes, or the launcher.
var onCommands = []string{"m", "f", "w", "r", "d", "t", "cas", "add", "kv", "doc", "log", "leaders", "sql", "stats"}

func onVerb() Verb {
	return Verb{
		Name:           "on",
		NoAbbreviation: true,
		Forms:          []string{"NODE LINE"},
		Run:            (*Shell).runOn,
		Effects:        []Effect{NoChange},
		Long:           true,
		Does:           "run a command through one node, without failover",
		More: "The shell follows no redirects, so a read or a change fails unless NODE leads its company, and the error says why. This shows what the minority side of a partition can do. " +
			"A leader that is cut off steps down after an election timeout, so put `partition` and `on` on one line to reach it before that. LINE is one of " + strings.Join(onCommands, ", ") + ". Names and tables are looked up as usual.",
		Examples: []string{"on 0 log 1", "on 0 leaders"},
	}
}

// endOn makes `on` end where the command inside it ends, so that more commands can follow on the line. The tail of `on` initially
// has the whole rest of the line. endOn parses that, and cuts it off at the ';' that ends the inner command.
func (c *Command) endOn() {
	if c.Verb.Name != "on" {
		return
	}

	rest := strings.TrimLeft(c.Tail, Spaces)
	v, err := find(peek(rest).Text)
	if err != nil || v.Name == "on" || v.Name == traceVerb { // a nested `on`, even after `trace`, would recurse without a bound
		return
	}

	if inner, err := parseNext(c.Tail); err == nil && inner.more {
		semicolon := len(c.Tail) - len(inner.next) - 1
		c.Tail = c.Tail[:semicolon]
		c.next = inner.next
		c.more = true
	}
}

// withoutOn returns the command inside `on`, whose arguments may be invalid. It returns any other command as it is.
func (c *Command) withoutOn() Command {
	if c.Verb.Name == "on" {
		if inner, _ := parse(c.Tail); inner.Verb != nil {
			return inner
		}
	}
	return *c
}

// runOn is `on NODE LINE`. It replaces the command in c with the inner one, so that the shell treats the result and the receipts as
// those of the inner command.
func (s *Shell) runOn(c *Call) (Result, error) {
	node, err := ParseNode(c.Args[0].Text)
	if err != nil {
		return Result{}, err
	}

	cmd, err := parse(c.Tail)
	switch {
	case err != nil:
		return Result{}, err
	case cmd.Verb == nil:
		return Result{}, c.Usage("missing the command to run on node %s", node)
	case cmd.traced:
		return Result{}, message.Errorf(message.InvalidArgument, "cannot trace inside `on`: put `trace` first, as in `trace on 0 r _ 5`")
	case !slices.Contains(onCommands, cmd.Verb.Name):
		return Result{}, message.Errorf(message.InvalidArgument, "cannot run `%s` on one node: `on` accepts %s", cmd.Verb.Name, strings.Join(onCommands, ", "))
	case s.Tx != nil:
		return Result{}, message.Errorf(message.InvalidArgument, "cannot use `on` in a transaction; run `commit` or `abort` first")
	}
	if err := cmd.check(); err != nil {
		return Result{}, err
	}
	if d := s.QuickDirectory(c); d != nil && (d.Node(node) == nil || d.Node(node).Gone) {
		return Result{}, message.Errorf(message.NoSuchNode, "node %s does not exist; run `nodes` to list the nodes", node)
	}

	// Shell.execute has seen only `on`, so the confirmations and the timeout of the inner command are applied here.
	c.Progress.Pause()
	err = s.confirmArguments(cmd)
	c.Progress.Resume()
	if err != nil {
		return Result{}, err
	}

	outer := c.Ctx
	defer func() { c.Ctx = outer }()
	c.Ctx = admin.OnNode(outer, node)
	c.Command = cmd
	c.OnNode = true
	if !cmd.Verb.Long {
		var cancel context.CancelFunc
		c.Ctx, cancel = c.RequestContext()
		defer cancel()
	}
	return c.run()
}
