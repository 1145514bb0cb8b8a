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

// copySigned copies one signed register to its new replicas. tags holds the tag that each member has listed for it.
//
// Lists are not signed, so a lying member could keep a move busy forever by listing registers that do not exist (QUORUM6). A
// member must therefore produce a certified value if it has listed a higher tag than the copy found, or if the copy found no
// value. Otherwise copySigned returns a badListError for that member.
func (k *Server) copySigned(
	ctx context.Context,
	id message.RegisterID,
	epoch uint64,
	tags map[message.Member]message.Tag,
) error {
	copying, cancel := wait.Within(ctx, 4*requestTimeout)
	defer cancel()
	copied, err := k.signing.Client.CopyRegister(copying, id, epoch) // the tag of the value that was copied; zero if there was none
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
