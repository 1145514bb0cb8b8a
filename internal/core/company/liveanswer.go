package company

import (
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// Live documents are those that the leader changes in its memory, and writes back to the log later with PAGEOUT (live.go). It
// also answers those changes from its memory. From format 6 on it logs the replies in the same PAGEOUT row as the document, and
// they join the deduplication table. So either a change and its reply both survive the leader, or neither does.

// LiveAnswer is the outcome of a request that changes a live document.
type LiveAnswer struct {
	Client              message.ClientID
	Seq, Low            uint64 // as in the request
	Code                message.Code
	Text                string
	Value, Length, Size uint64 // as in the reply
	Attempt             message.Attempt
}

// AppendWriteBack encodes a row of PAGEOUT. row.Edit is the document. The answers are encoded as a message.Batch and put in front of
// it, and row.Index is set to the length of that batch in bytes, so that cutAnswers can separate the two again.
func AppendWriteBack(b []byte, row message.FeedRow, answers []LiveAnswer) []byte {
	if len(answers) > 0 {
		data := new(message.Batch).AppendHead(nil, len(answers))
		for _, a := range answers {
			m := message.New(message.OK)
			m.Client = a.Client
			m.Seq = a.Seq
			m.Low = a.Low
			m.Status = a.Code
			m.Text = a.Text
			m.Value = a.Value
			m.Length = a.Length
			m.Size = a.Size
			m.Attempt = a.Attempt
			data, _ = message.AppendMessage(data, m) // it cannot fail: the same fields were sent as a reply
		}
		row.Index = uint64(len(data))
		row.Edit = append(data, row.Edit...)
	}
	return message.AppendFeedRow(b, &row)
}

// cutAnswers removes the answers from a row of PAGEOUT and returns them. It reports false if they are damaged.
func cutAnswers(row *message.FeedRow) ([]*message.Message, bool) {
	if row.Index == 0 { // Index is the length of the encoded answers
		return nil, true
	}
	if row.Index > uint64(len(row.Edit)) {
		return nil, false
	}
	b, err := message.DecodeBatch(row.Edit[:row.Index])
	if err != nil {
		return nil, false
	}
	row.Edit = row.Edit[row.Index:]
	return b.Messages, true
}

// storeLiveAnswers adds the replies that a leader gave from memory to the deduplication table.
func (c *Company) storeLiveAnswers(e *entry, answers []*message.Message) {
	for _, a := range answers {
		// These are the steps of applyOnce: find the client's window of stored replies, and drop those that it has acknowledged.
		w := c.clients.touch(a.Client, c.clock)
		c.clients.advanceLow(w, a.Low)
		if w.covers(a.Seq) { // in particular, the client has not acknowledged this reply meanwhile
			r := Result{Code: a.Status, Text: a.Text, Value: a.Value, Length: a.Length, Size: a.Size, Index: e.index}
			c.clients.noteAttempt(a.Attempt)
			c.clients.store(w, newStoredReply(c.cfg.ID, a.Seq, &r))
		}
	}
}

// Answered reports whether the deduplication table has or may have evicted a request, so that applying it would change nothing.
func (c *Company) Answered(m *message.Message) bool {
	if c.clients.mayHaveEvicted(m, c.clock) {
		return true
	}
	known := c.clients.find(m.Client)
	if known == nil {
		return false
	}

	w := known.w
	_, stored := w.replies.find(m.Seq)
	return stored || m.Seq < w.low // the client has acknowledged the replies below low
}

// RepeatedReport rebuilds the report of an edit, which tells the client what the edit did, for a retry. first is the stored reply
// to the first attempt, and stored and version are the current document. A document remembers only its recent edits. If it has
// forgotten this one, the report lacks its rows, and it is nil if first has no hash of the document either.
func RepeatedReport(first message.ChangeReply, stored []byte, version uint64, edit []byte) []byte {
	if first.HasHash {
		return document.RepeatedReport(stored, edit, first.Hash)
	}
	// Merging an edit that the document remembers gives no new document, but does give the report.
	if next, report, err := document.Merge(stored, version, edit); err == nil && next == nil {
		return report
	}
	return nil
}
