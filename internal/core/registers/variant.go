package registers

import (
	"slices"

	"dmalloc/message"
)

// variant is a plausible but incorrect variation of the protocol. The tests plant (enable) each one to show that they detect it,
// both with a scripted counterexample, whose number follows "CE" below, and with the random simulation. Production builds never
// enable any. An Operation calls the methods in this file at the points where a variant would change its behavior.
type variant uint8

const (
	noWriteBack      variant = iota // CE1: a read returns the newest value of a quorum without writing it back
	writeBackToOne                  // CE18: a read's write-back waits for only one acknowledgment
	writeToOne                      // CE19: a write waits for only one acknowledgment
	twoAgree                        // CE17: a read skips the write-back if two of five replicas agree
	halfQuorum                      // CE12: half of an even number is a quorum
	quorumOfAlive                   // CE2 to CE5: a quorum is a majority of the replicas that a failure detector considers alive
	countDuplicates                 // CE11: the same reply counts twice
	countStale                      // CE10: a reply of an earlier phase counts
	noOpNumber                      // CE8: a tag has only a timestamp and a writer
	noWriter                        // CE20: a tag has only a timestamp
	newTagOnRetry                   // CE9: a retried write chooses a new tag
	newTagOnRead                    // CE21: a read writes back under a new tag
	newOnly                         // CE15: during a membership change, a quorum of the new replicas suffices
	copyFromOne                     // CE16: a copy reads only one old replica
	noFence                         // CE13: a replica serves requests of any epoch
	lateAnswer                      // CE14: a replica does not check the epoch again before it replies
	overwrite                       // CE22: a replica keeps the last value to arrive, whatever its tag
	acknowledgeEarly                // CE23: a replica acknowledges before the value is on its disk
	showEarly                       // CE24: a replica returns a value that is not on its disk yet
	forgetAndServe                  // CE6: a replica that lost its disk answers as the same member
	recoverAndServe                 // CE7: the same, after it has read everything from a quorum of the others

	variantEnd
)

var variantNames = [variantEnd]string{
	noWriteBack:      "no-write-back",
	writeBackToOne:   "write-back-to-one",
	writeToOne:       "write-to-one",
	twoAgree:         "two-agree",
	halfQuorum:       "half-quorum",
	quorumOfAlive:    "quorum-of-alive",
	countDuplicates:  "count-duplicates",
	countStale:       "count-stale",
	noOpNumber:       "no-op-number",
	noWriter:         "no-writer",
	newTagOnRetry:    "new-tag-on-retry",
	newTagOnRead:     "new-tag-on-read",
	newOnly:          "new-only",
	copyFromOne:      "copy-from-one",
	noFence:          "no-fence",
	lateAnswer:       "late-answer",
	overwrite:        "overwrite",
	acknowledgeEarly: "acknowledge-early",
	showEarly:        "show-early",
	forgetAndServe:   "forget-and-serve",
	recoverAndServe:  "recover-and-serve",
}

func (v variant) String() string { return variantNames[v] }

// variants is a bit set of variants.
type variants uint32

func (s variants) has(v variant) bool { return s&(1<<v) != 0 }

// planted holds the variants for new Operations. Only plant.go, under the build tag planted, sets it.
var planted variants

// wrongNeed returns how many replies a phase of kind k needs under the planted variants, and whether any variant applies. group
// is an index in Call.Groups, and n is the size of that group.
func (o *Operation) wrongNeed(k Kind, group, n int) (int, bool) {
	last := len(o.call.Groups) - 1
	switch {
	case o.planted.has(newOnly) && o.purpose != copying && group < last: // nothing is needed from the old group
		return 0, true
	case o.planted.has(copyFromOne) && o.purpose == copying && k == Get && group == 0:
		return 1, true
	case o.purpose == copying: // the remaining variants do not affect a copy
		return 0, false
	case o.planted.has(writeToOne) && o.purpose == writing && k == Put,
		o.planted.has(writeBackToOne) && o.purpose == reading && k == Put:
		return 1, true
	case o.planted.has(halfQuorum):
		return max(1, n/2), true
	case o.planted.has(quorumOfAlive):
		alive := n
		for _, m := range o.call.Groups[group] {
			if slices.Contains(o.suspected, m) {
				alive--
			}
		}
		return Quorum(max(alive, 1)), true
	}
	return 0, false
}

// wrongID reports whether a planted variant accepts a reply from another phase.
func (o *Operation) wrongID(id OpID) bool {
	return o.planted.has(countStale) && id.Client == o.call.ID.Client
}

// wrongTag returns t as altered by the planted variants.
func (o *Operation) wrongTag(t message.Tag) message.Tag {
	if o.planted.has(noOpNumber) {
		t.Op = 0
	}
	if o.planted.has(noWriter) {
		t.Writer = message.ClientID{}
		t.Op = 0
	}
	return t
}

// wrongWriteBack replaces the write-back of a read, and reports whether a planted variant applies.
func (o *Operation) wrongWriteBack() ([]Request, bool) {
	agree := 0 // the replies that have the newest tag
	for _, r := range o.replies {
		if r.Tag == o.tag {
			agree++
		}
	}
	if o.purpose != reading {
		return nil, false
	}

	unanimous := agree == len(o.replies)
	switch {
	case o.planted.has(noWriteBack),
		o.planted.has(twoAgree) && agree >= 2:
		o.done = true
		return nil, true
	case o.planted.has(writeBackToOne) && !unanimous:
		return o.begin(Put), true
	case o.planted.has(newTagOnRead) && !unanimous:
		o.tag = message.Tag{TS: o.tag.TS + 1, Writer: o.call.ID.Client, Op: o.call.ID.Seq}
		return o.begin(Put), true
	}
	return nil, false
}

// wrongResend replaces Resend, and reports whether a planted variant applies.
func (o *Operation) wrongResend() ([]Request, bool) {
	switch {
	case o.planted.has(newTagOnRetry) && o.purpose == writing && o.kind == Put:
		o.chosen = false
		return o.beginFirst(), true
	case o.planted.has(quorumOfAlive):
		o.suspected = o.Waiting() // a replica that has not replied by the time of a resend counts as dead
		if len(o.replies) > 0 && o.missing(o.kind, anyReply) == 0 {
			return o.next(), true
		}
	}
	return nil, false
}
