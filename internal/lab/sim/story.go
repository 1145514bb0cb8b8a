package sim

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// A story is the event log of a history. Each line has a subject, and so does the failure. The story keeps only the lines
// whose subjects are relevant to that of the failure (isRelevant).
//
// Most subjects are the name of one word, counter, register, allocation or company. These are the others.
const (
	aboutBank      = "the bank"
	aboutEdits     = "documents"
	aboutRegisters = "registers" // all registers
	aboutLeaders   = "leaders"   // leaders and logs, which do not affect registers
	aboutStarts    = "starts"    // node starts, as reported to the directory
)

func attemptSuffix(try int) string {
	if try == 1 {
		return ""
	}
	return fmt.Sprintf(", attempt %d", try)
}

// describe formats a request for the story.
func describe(m *message.Message) string {
	description := m.Op.String()
	if m.Address != 0 {
		description += " at " + m.Address.String()
	}
	switch m.Op {
	case message.ADD:
		description += fmt.Sprintf(" of %d", m.Value)
	case message.CAS:
		description += fmt.Sprintf(" from %d to %d", m.CASRequest().Old, m.CASRequest().New)
	case message.WRITE:
		description += fmt.Sprintf(" of %d", decodeWord(m.Data))
	case message.MALLOC, message.RESERVE, message.COMMIT:
		description += fmt.Sprintf(" of %d bytes", m.Size)
	case message.TERM:
		return fmt.Sprintf("term %d begins", m.Term)
	}
	if !m.Txn.IsZero() {
		description += " for transaction " + m.Txn.String()
	}
	if m.Seq != 0 {
		description += fmt.Sprintf(" (request %x/%d)", m.Client[:2], m.Seq)
	}
	return description
}

func describeReply(a *message.Message) string {
	if a.Status != message.Done {
		return a.Status.String()
	}
	s := "done"
	if a.Value != 0 {
		s += fmt.Sprintf(", %d", a.Value)
	}
	if len(a.Data) > 0 {
		s += fmt.Sprintf(", %d", decodeWord(a.Data))
	}
	if a.Index != 0 {
		s += fmt.Sprintf(", entry %d", a.Index)
	}
	return s
}

func describeBlocks(blocks []message.Block) string {
	var parts []string
	for _, b := range blocks {
		parts = append(parts, fmt.Sprintf("%d bytes in company %s at %s", b.Size, b.Company, b.Behind))
	}
	return strings.Join(parts, ", ")
}

func (w *world) companyName(id message.CompanyID) string { return "company " + id.String() }

// subject returns the story subject of a message: its workload, the cell or allocation at its address, or else its company.
func (w *world) subject(id message.CompanyID, m *message.Message) string {
	switch {
	case m.Op == message.TERM:
		return aboutLeaders
	case m.Op == message.BOOT:
		return aboutStarts
	case m.Op == message.REGCHANGE || m.Op == message.REGDONE:
		return aboutRegisters
	case id == 0: // any other change of the directory is relevant to all failures
		return ""
	case w.edits.concerns(m):
		return aboutEdits
	case w.doc.concerns(id, m):
		return aboutDocument
	case w.bank.concerns(m):
		return aboutBank
	}

	if m.Address != 0 || !m.Txn.IsZero() {
		for _, h := range slices.Backward(w.allocations) { // newest first, because addresses are reused
			if !m.Txn.IsZero() && h.txn == m.Txn {
				return w.cellAt(h, m)
			}
			for _, b := range h.blocks {
				if b.Company == id && within(m.Address, b.Behind, b.Size) {
					return w.cellAt(h, m)
				}
			}
		}
	}
	return w.companyName(id)
}

// cellAt returns the name of the cell that m accesses in an allocation, or else the allocation's name.
func (w *world) cellAt(h *allocation, m *message.Message) string {
	for _, x := range w.shared {
		if x.h == h {
			if _, at := h.bytesAt(x.which, m.Op); at.Address == m.Address {
				return x.name
			}
		}
	}
	return h.name
}

// maxStory limits the lines of a story. The middle of a longer one is omitted.
const maxStory = 400

// story returns the numbered lines that are relevant to the failure, or all lines if it has no particular subject.
func (w *world) story() []string {
	about := ""
	if w.failure != nil {
		about = w.failure.about
	}
	var out []string
	for _, l := range w.storyLines {
		if isRelevant(l.about, about) {
			out = append(out, fmt.Sprintf("%4d  t=%-5d %s", len(out)+1, l.at, l.text))
		}
	}

	if n := len(out); n > maxStory {
		gap := fmt.Sprintf("      … %d lines …", n-maxStory)
		out = slices.Concat(out[:maxStory/2], []string{gap}, out[n-maxStory/2:])
	}
	if w.failure != nil {
		out = append(out, fmt.Sprintf("%s violated: %s", w.failure.check, w.failure.text))
	}
	return out
}

// isRelevant reports whether a line belongs in the story of a failure. Both arguments are subjects, and "" matches any subject.
// The first case that matches decides.
func isRelevant(line, failure string) bool {
	switch {
	case failure == "", line == "", line == failure:
		return true
	case strings.HasPrefix(failure, "register "): // registers depend on no company's log
		return line == aboutRegisters
	case line == aboutLeaders:
		return true
	case strings.HasPrefix(failure, "company "): // any line may explain it, except those about registers and starts
		return !strings.HasPrefix(line, "register") && line != aboutStarts
	}
	return false
}
