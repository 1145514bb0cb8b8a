package owner

import (
	"errors"
	"fmt"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A replica may meet an entry or a snapshot that it cannot decode, usually because a newer version of dmalloc wrote it. Skipping
// it would make the replica differ from the others, so the node exits instead (OWNER7).

// knownFormat returns an error if a cluster format has rules that this program does not have.
func knownFormat(format int) error {
	if format > message.LatestFormat {
		return fmt.Errorf("it has data format %d, but this dmalloc version supports formats up to %d", format, message.LatestFormat)
	}
	return nil
}

// readEntry decodes an entry's command, if this program can apply it. Decoding rejects unknown operations and fields.
func readEntry(r *message.BatchReader, cmd []byte) (*message.Batch, error) {
	b, err := r.Read(cmd)
	if err != nil {
		return nil, err
	}
	return b, knownFormat(b.Format)
}

func entryName(index uint64) string { return fmt.Sprintf("log entry %d", index) }

// cannotApply returns the error for an entry or a snapshot that this replica cannot apply. what names it, as in "log entry 7".
func (c *machine) cannotApply(what string, cause error) error {
	return message.Errorf(message.Unsupported,
		"this node cannot apply %s of company %s: %v; skipping it would serve incorrect data. "+
			"Start the node with the same dmalloc version as the others; "+
			"if it already has that version, run `revive ID --wipe`",
		what, c.id, cause)
}

// stop ends the node (OWNER7). It does not return if the Host has a Failed callback, because Dragonboat would either
// count the entry as applied or panic.
func (c *machine) stop(what string, cause error) error {
	err := c.cannotApply(what, cause)
	if c.halt != nil { // nil if the machine has no Host
		c.halt(err)
	}
	return err
}

// refuseSnapshot handles a Raft snapshot that Load has refused. One that is corrupt, although its file is intact, was saved from
// a damaged state. That costs only this replica, which other owners can replace. Any other refusal ends the node.
func (c *machine) refuseSnapshot(cause error) error {
	_, otherVersion := errors.AsType[company.VersionError](cause)
	if otherVersion || message.CodeOf(cause) != message.Corrupt {
		return c.stop("a snapshot", cause)
	}
	c.setWithdrawal(&Withdrawal{What: "its Raft snapshot", By: message.FoundBySnapshot, Stored: cause})
	return nil
}
