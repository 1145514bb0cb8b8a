package quorum

import (
	"context"
	"fmt"

	"dmalloc/message"
)

// unreliable is a member whose list of registers cannot be had, or is false. A move of signed registers goes on without it.
type badListError struct {
	member message.Member
	err    error
}

func (u *badListError) Error() string {
	return fmt.Sprintf("register list of member %s: %v", u.member, u.err)
}
func (u *badListError) Unwrap() error { return u.err }

// copySigned copies one register that members have listed with these tags. Lists are not signed, so they only say which registers
// there are. A member that lists more than a quorum has must show it, or a liar could keep a move busy for ever: QUORUM6.
func (k *Keeper) copySigned(ctx context.Context, id message.RegisterID, epoch uint64, tags map[message.Member]message.Tag) error {
	copying, cancel := context.WithTimeout(ctx, 4*requestTimeout)
	defer cancel()
	copied, err := k.signing.Client.CopyRegister(copying, id, epoch)
	if err != nil {
		return err
	}
	k.counts.copied.Add(1)
	for member, listed := range tags {
		if listed.Compare(copied) <= 0 && !copied.IsZero() {
			continue
		}
		if _, _, err := k.fetchSigned(ctx, member, id, epoch); err != nil {
			return &badListError{member, err}
		}
	}
	return nil
}
