package repl

import (
	"context"
	"fmt"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

func upgradeVerb() verb {
	return verb{name: "upgrade", destructive: true, forms: []string{"[--yes]"}, run: (*Shell).upgrade, effects: []effect{noChange}, whole: true,
		does:     "upgrade the cluster to the latest data format",
		more:     "A persistent cluster keeps the data format that it was created with, and lacks the features of later formats, such as names, until you upgrade it. Older dmalloc versions cannot open an upgraded cluster, so copy the data directory first if you might need to go back.",
		examples: []string{"upgrade"}}
}

// upgrader is a launcher that can see to an upgrade.
type upgrader interface {
	Upgrade(ctx context.Context) (format int, err error)
}

func (s *Shell) upgrade(c *call) (result, error) {
	if d, err := s.heap.Directory(c.ctx); err != nil || d.Format() < directory.Latest {
		if err := s.confirm(c, "Older dmalloc versions will not be able to open the cluster after the upgrade."); err != nil {
			return result{}, err
		}
	}
	format, err := 0, error(message.Errorf(message.Unsupported, "no launcher"))
	if u, ok := s.opt.Control.(upgrader); ok {
		format, err = u.Upgrade(c.ctx)
	}
	if message.CodeOf(err) == message.Unsupported {
		format, err = s.adminHeap().Raise(c.ctx)
	}
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("the cluster now uses data format %d\n", format), fields: []field{{"format", format}}}, nil
}
