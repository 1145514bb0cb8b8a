package admin

import (
	"cmp"
	"context"
	"fmt"

	"dmalloc/internal/core/cluster/directory"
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
		Does:           "upgrade the cluster to the latest data format",
		More: "A persistent cluster keeps the data format that it was created with, and lacks the features of later " +
			"formats, such as names, until you upgrade it. Older dmalloc versions cannot open an upgraded cluster, so " +
			"copy the data directory first if you might need to go back.",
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
	mayBeOld := err != nil || d.Format() < directory.Latest
	if mayBeOld {
		if err := s.Confirm(c, "Older dmalloc versions will not be able to open the cluster after the upgrade."); err != nil {
			return repl.Result{}, err
		}
	}

	// Check for a majority first. Without one, the launcher would keep waiting after this command has given up, and the user
	// would get a timeout without a reason.
	err = heap(s).CheckUpgrade(c.Ctx)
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
		format, err = heap(s).Raise(c.Ctx)
	}
	if err != nil {
		return repl.Result{}, err
	}

	result := repl.Result{
		Text:   fmt.Sprintf("the cluster now uses data format %d\n", format),
		Fields: []repl.Field{{"format", format}},
	}
	if format < directory.Latest {
		result.Note = fmt.Sprintf("note: an older version of dmalloc handled this request; "+
			"for format %d, install the new version on all hosts, and run `upgrade` again",
			directory.Latest)
	}
	return result, nil
}
