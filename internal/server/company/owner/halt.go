package owner

import (
	"fmt"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/message"
)

// knownFormat returns an error if a cluster format has rules that this program does not have.
func knownFormat(format int) error {
	if format > directory.Latest {
		return fmt.Errorf("it has data format %d, but this dmalloc version supports formats up to %d", format, directory.Latest)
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

// cannotApply explains why this owner cannot follow its company past an entry or a snapshot.
func (c *machine) cannotApply(action string, cause error) error {
	return message.Errorf(message.Unsupported,
		"this node cannot apply %s of company %s: %v; skipping it would serve incorrect data. "+
			"Start the node with the same dmalloc version as the others; "+
			"if it already has that version, run `revive ID --wipe`",
		action, c.id, cause)
}

// stop ends the node (OWNER7). It does not return if the Host has a Failed callback, because Dragonboat would either
// count the entry as applied or panic.
func (c *machine) stop(action string, cause error) error {
	err := c.cannotApply(action, cause)
	if c.halt != nil {
		c.halt(err)
	}
	return err
}
