package upgrade

import (
	"context"
	"errors"

	"dmalloc/message"
)

// RaiseToPrevious makes one attempt to give the cluster the previous release's format, unless it has that or a later one. A
// starting node calls it until it succeeds, and only then records its start (UPGRADE1).
func (s *Service) RaiseToPrevious(ctx context.Context) error {
	if s.host.Directory().Format() >= message.PreviousFormat {
		return nil
	}
	d, err := s.host.FreshDirectory(ctx)
	if err != nil || d.Format() >= message.PreviousFormat {
		return err
	}

	// Only the leader accepts the request, and it is not known here, so ask all owners at once.
	ctx, cancel := context.WithCancel(ctx)
	owners := d.Companies[0].OwnerNodes()
	outcomes := make(chan error, len(owners))
	for _, id := range owners {
		go func() { outcomes <- s.requestRaise(ctx, id) }() // the loop below waits for it
	}
	var failures []error
	for range owners {
		if err := <-outcomes; err != nil {
			failures = append(failures, err)
		} else {
			cancel()
		}
	}
	cancel()

	if len(failures) == len(owners) {
		return errors.Join(failures...)
	}
	return nil
}

// requestRaise asks one owner of the directory to log the raise. It sends UPGRADE only to a node that has just shown that it
// supports the format. An older one could log the entry, and then refuse it while the other owners apply it.
func (s *Service) requestRaise(ctx context.Context, id message.NodeID) error {
	supported, err := s.supportedBy(ctx, id)
	if err != nil {
		return err
	}
	if supported < message.PreviousFormat {
		return TooOld("node " + id.String())
	}

	m := message.New(message.UPGRADE)
	m.Value = message.PreviousFormat
	a, err := s.host.AskOnce(ctx, id, m)
	if err != nil {
		return err
	}
	if a.Status == message.Unsupported && s.host.Replica(0) != nil {
		// A leader of the previous release refuses while any member is unreachable. This node does not, so let it lead.
		transfer := message.New(message.LEADER)
		transfer.Value = uint64(s.host.ID())
		_, _ = s.host.AskOnce(ctx, id, transfer) // the next attempt shows whether it has worked
	}
	return a.Err()
}

// TooOld returns the error for a running peer from which there is no rolling upgrade.
func TooOld(peer string) error {
	return message.Errorf(message.Unsupported,
		"%s runs a release of dmalloc from before data format %d, which cannot run beside this one; "+
			"stop all nodes and then start them with this version, or first upgrade them one at a time to the release of format %[2]d",
		peer, message.PreviousFormat)
}
