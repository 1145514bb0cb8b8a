package admin

import (
	"cmp"
	"context"
	"fmt"

	"dmalloc/message"
	"dmalloc/repl"
)

func upgradeVerb() repl.Verb {
	return repl.Verb{
		Name:           "upgrade",
		Destructive:    true,
		Forms:          []string{"[--yes]"},
		Run:            upgrade,
		Effects:        []repl.Effect{repl.NoChange},
		NoAbbreviation: true,
		Does:           "finish a rolling upgrade without waiting for dead nodes",
		More: "The data format rises by itself, once every node runs the new version of dmalloc or has been dead for " +
			"--replace-after. This command raises it now, unless a running node has the previous version. That version " +
			"cannot open the data afterward, so a dead node can then return only with the new one.",
		Examples: []string{"upgrade"},
	}
}

// upgrader is a launcher that can upgrade its cluster.
type upgrader interface {
	Upgrade(ctx context.Context) (format int, err error)
}

// upgrade is the command `upgrade`.
func upgrade(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	d, err := s.Heap.Directory(c.Ctx)
	mayBeOld := err != nil || d.Format() < message.LatestFormat
	if mayBeOld {
		if err := s.Confirm(c, "The previous version of dmalloc will not be able to open the cluster after the upgrade."); err != nil {
			return repl.Result{}, err
		}
	}

	// Check for a majority first. Without one, the launcher would keep waiting after this command has given up, and the user
	// would get a timeout without a reason.
	err = s.Options.Heap.CheckUpgrade(c.Ctx)
	if message.CodeOf(err) == message.Unavailable || c.Ctx.Err() != nil {
		return repl.Result{}, fmt.Errorf("the cluster was not upgraded: %w", cmp.Or(err, c.Ctx.Err()))
	}

	// Ask the launcher to upgrade the cluster. If there is none, or it cannot, ask the cluster itself.
	format := 0
	err = message.Errorf(message.Unsupported, "no launcher")
	if u, ok := s.Options.Control.(upgrader); ok {
		format, err = u.Upgrade(c.Ctx)
	}
	if message.CodeOf(err) == message.Unsupported {
		format, err = s.Options.Heap.Raise(c.Ctx)
	}
	if err != nil {
		return repl.Result{}, err
	}

	return repl.Result{
		Text:   fmt.Sprintf("the cluster now uses data format %d\n", format),
		Fields: []repl.Field{{"format", format}},
	}, nil
}
