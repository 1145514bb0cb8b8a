package quorum

import (
	"context"
	"fmt"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// badListError reports a member whose register list is unavailable or false. A move of signed registers continues without that
// member.
type badListError struct {
	member message.Member
	err    error
}

func (e *badListError) Error() string {
	return fmt.Sprintf("register list of member %s: %v", e.member, e.err)
}

func (e *badListError) Unwrap() error { return e.err }

// copySigned copies one signed register, which members have listed with the given tags. Lists are not signed, so they only
// indicate which registers exist. A member that lists a higher tag than the copy found must produce a certified value. Otherwise
// a liar could keep a move busy forever (QUORUM6).
func (k *Server) copySigned(
	ctx context.Context,
	id message.RegisterID,
	epoch uint64,
	tags map[message.Member]message.Tag,
) error {
	copying, cancel := wait.Within(ctx, 4*requestTimeout)
	defer cancel()
	copied, err := k.signing.Client.CopyRegister(copying, id, epoch)
	if err != nil {
		return err
	}
	k.counts.copied.Add(1)

	for member, listed := range tags {
		plausible := listed.Compare(copied) <= 0 && !copied.IsZero()
		if plausible {
			continue
		}
		if _, _, err := k.fetchSigned(ctx, member, id, epoch); err != nil {
			return &badListError{member: member, err: err}
		}
	}
	return nil
}
