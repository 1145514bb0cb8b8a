package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// formatCheckTimeout is how long a node waits for the current directory before it refuses a request because of the format.
const formatCheckTimeout = time.Second

// Allows reports whether this node may log m in the cluster's format. If not, it takes over replying to m.
func (s *Service) Allows(m *message.Message, reply service.Reply) bool {
	if refusal := s.Premature(m); refusal != nil {
		reply(refusal)
		return false
	}
	needed := m.Op.Spec().Format
	if m.ChecksSerial() {
		needed = max(needed, message.SerialsFormat)
	}
	if needed <= message.PreviousFormat || needed <= s.host.Directory().Format() { // UPGRADE2
		return true
	}

	// The cached directory may be from before the raise, so find out which refusal is true.
	s.host.Slow(m, reply, formatCheckTimeout, func(ctx context.Context) (*message.Message, error) {
		if d, err := s.host.Heap().RPC.Decided(ctx); err == nil {
			s.host.SetDirectory(d)
		}

		d := s.host.Directory()
		if d.Format() >= needed {
			return m.Answer(message.Unavailable, "the cluster has just been upgraded; nothing was changed; send the request again"), nil
		}
		return unsupported(m, d, fmt.Sprintf(
			"%s needs data format %d, but the cluster still has format %d; nothing was changed; finish the rolling upgrade, or run `upgrade`",
			m.Op, needed, d.Format())), nil
	})
	return false
}

// unsupported returns a refusal that holds for the whole cluster. Without an Index, a client would ask the other owners in turn.
func unsupported(m *message.Message, d *message.Directory, text string) *message.Message {
	a := m.Answer(message.Unsupported, text)
	a.Index = d.Epoch
	return a
}

// Premature returns a refusal if m must wait until the cluster has the previous format (UPGRADE1), and otherwise nil. The node also
// calls it for the requests of its own client, because a leader of the previous release would serve them by an older format's rules.
func (s *Service) Premature(m *message.Message) *message.Message {
	format := s.host.Directory().Format()
	if format >= message.PreviousFormat || !dependsOnFormat(m) {
		return nil
	}
	return m.Answer(message.Unavailable, fmt.Sprintf(
		"node %s has just started, and is waiting for the directory to raise the data format from %d; this requires a majority of the directory's owners; nothing was changed",
		s.host.ID(), format))
}

// dependsOnFormat reports whether a company or the directory serves m by the rules of the cluster's format.
func dependsOnFormat(m *message.Message) bool {
	if m.Op == message.UPGRADE {
		return m.Value > message.PreviousFormat // the directory accepts the latest format only after the previous one
	}
	target := m.Op.Spec().Target
	return target == message.ToCompany || target == message.ToDirectory || m.Op == message.NAMES
}

// handleJoiner handles ADMIT, with which a new node joins, and BOOT, which records each start of a node (UPGRADE4). The Value
// of both is the newest format that the node supports.
func (s *Service) handleJoiner(m *message.Message, reply service.Reply) {
	format := max(s.host.Directory().Format(), message.PreviousFormat)
	supported := cmp.Or(int(min(m.Value, math.MaxInt32)), lastSilentFormat)
	if supported >= format {
		s.host.Submit(m, reply)
		return
	}

	code := message.InvalidArgument
	if m.Op == message.BOOT {
		code = message.Corrupt // the only refusal at which a node exits
	}
	reply(m.Answer(code, fmt.Sprintf(
		"the cluster uses data format %d, but this node's version of dmalloc supports formats up to %d; install the version that the other nodes run, and restart the node",
		format, supported)))
}
