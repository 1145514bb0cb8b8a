package upgrade

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// formatCheckTimeout is how long a node waits for the current directory before it refuses a request because of the format.
const formatCheckTimeout = time.Second

// formatFor returns the oldest data format whose programs can all decode and apply m, and a description of the feature that older
// formats lack. It returns 0 if every format supports m. It also returns 0 for the directory's operations up to format 5, because
// the directory checks those itself when it applies them.
func formatFor(m *message.Message) (format int, lacks string) {
	format = m.ItemsFormat() // what the items of a CHANGE or PREPARE need, or 0
	switch {                 // the newest format first
	case len(m.NameChecks) > 0:
		return message.AccessByNameFormat, "checking a name with each request"
	case format == message.HostPackingFormat:
		return format, "transactions above the guaranteed size in one company"
	case format == message.LargeTransactionsFormat:
		return format, directory.LargeTransactions
	case m.Attempt != (message.Attempt{}):
		return message.AttemptFormat, "the age of a request"
	case format == message.UpdateFormat:
		return format, "incrementing a key, or keeping or removing its TTL"
	case format != 0:
		return format, "keys that expire or move"
	}

	// The steps of MAP after MapExpire came with the same format as REAP. A leader that has not heard of the upgrade would log
	// them under the old rules.
	if m.Op == message.MAP && m.Value > message.MapExpire { // Value is the step
		return message.REAP.Spec().Format, "resizable shared memory objects"
	}
	if spec := m.Op.Spec(); spec.Format > message.OldestFormat { // the operation itself is newer
		return spec.Format, spec.Lacks
	}
	allocates := m.Op == message.MALLOC || m.Op == message.RESERVE || m.Op == message.COMMIT
	if allocates && m.Acks() != message.AcksDefault {
		return message.AcksAndReceiptsFormat, "per-allocation acks"
	}
	if m.Flags&message.Receipt != 0 {
		return message.AcksAndReceiptsFormat, "receipts"
	}
	return 0, ""
}

// Allows reports whether the cluster's data format supports m. If not, it refuses the request, because the cluster may still
// contain older programs that could not apply it.
func (s *Service) Allows(m *message.Message, reply service.Reply) bool {
	needed, lacks := formatFor(m)
	if needed == 0 || s.host.Directory().Format() >= needed {
		return true
	}

	// Refuse the request, but first find out which refusal is true. Slow runs the function in the background, and replies.
	s.host.Slow(m, reply, formatCheckTimeout, func(ctx context.Context) (*message.Message, error) {
		if d, err := s.host.Heap().Decided(ctx); err == nil { // the cached directory may be from before an upgrade
			s.host.SetDirectory(d)
		}

		f := s.host.Directory().Format()
		if f >= needed {
			return m.Answer(message.Unavailable, "the cluster has just been upgraded; nothing was changed; send the request again"), nil
		}
		return m.Answer(message.Unsupported, fmt.Sprintf("the cluster uses data format %d, which does not support %s; nothing was changed; run `upgrade` to raise it", f, lacks)), nil
	})
	return false
}
