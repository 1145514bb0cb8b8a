package signed

import (
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// Rule is a safety rule that a simulation can disable, to show that it detects the resulting violation. The zero Rule disables
// nothing.
type Rule uint8

const (
	LargeQuorums      Rule = iota + 1 // SIGNED1: a majority is not enough
	CheckAnswers                      // SIGNED2: a reply has its replica's signature
	CheckNonces                       // SIGNED2: a reply belongs to this request
	CountOnce                         // SIGNED2, SIGNED3: a replica counts once
	Fence                             // SIGNED2: a replica replies only in its own epoch
	CheckCertificates                 // SIGNED3: a tag has a certificate
	CheckValues                       // SIGNED3: a value has the digest that was signed
	CheckWriters                      // SIGNED3: the writer has signed
	NameRegister                      // SIGNED3: a certificate is for one register
	CheckStores                       // SIGNED3: a replica verifies what it stores
	WriteBack                         // SIGNED4: a read returns only a value that is on a quorum
	BoundTimestamps                   // SIGNED5: a timestamp is at most one above its base
	CheckBases                        // SIGNED5, SIGNED6: the base is on a quorum
	OneValue                          // SIGNED6: one digest for a tag
	OneAtATime                        // SIGNED6: no second tag while the first is outstanding
	KeepPromises                      // SIGNED6: promises outlive a restart
	ShutOut                           // SIGNED7: a banned writer gets no permits
	NameEpoch                         // SIGNED8: a tag includes the epoch of its permits
	CopyFromQuorum                    // a copy reads a quorum of the old replicas
	ChainNonces                       // SIGNED9: evidence proves the order of its two replies

	ruleEnd
)

var ruleNames = [ruleEnd]string{
	LargeQuorums:      "large-quorums",
	CheckAnswers:      "check-answers",
	CheckNonces:       "check-nonces",
	CountOnce:         "count-once",
	Fence:             "fence",
	CheckCertificates: "check-certificates",
	CheckValues:       "check-values",
	CheckWriters:      "check-writers",
	NameRegister:      "name-register",
	CheckStores:       "check-stores",
	WriteBack:         "write-back",
	BoundTimestamps:   "bound-timestamps",
	CheckBases:        "check-bases",
	OneValue:          "one-value",
	OneAtATime:        "one-at-a-time",
	KeepPromises:      "keep-promises",
	ShutOut:           "shut-out",
	NameEpoch:         "name-epoch",
	CopyFromQuorum:    "copy-from-quorum",
	ChainNonces:       "chain-nonces",
}

func (r Rule) String() string { return ruleNames[r] }

// Rules returns all rules.
func Rules() (all []Rule) {
	for r := Rule(1); r < ruleEnd; r++ {
		all = append(all, r)
	}
	return all
}

// Stamp returns the Op of a tag that is permitted in the current epoch. That is the epoch itself (SIGNED8), unless a simulation
// has disabled the rule NameEpoch, which makes it a constant.
func (t *Trust) Stamp() uint64 {
	if t.Without == NameEpoch {
		return 1
	}
	return t.Registers.Epoch
}

// anyEpoch reports whether keys were a quorum in any epoch. It replaces the usual check when NameEpoch is disabled.
func (t *Trust) anyEpoch(id message.RegisterID, keys []message.PublicKey) bool {
	for epoch := uint64(1); epoch <= t.Registers.Epoch; epoch++ {
		group := t.certifiers(id, epoch)
		if t.missingVotes(registers.Groups{group}, keys) == 0 {
			return true
		}
	}
	return false
}
