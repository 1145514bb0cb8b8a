package message

// Repeatable reports whether a request to one node may be sent again while its reply is outstanding: doing it twice has
// the same effect as doing it once. Logged operations do not count, because the log deduplicates them.
//
// Copies of such a request carry the same Client and Seq, so that a node can answer them all with one execution.
func (m *Message) Repeatable() bool {
	// A job with AskFirst pauses before its first write, so starting it twice does no harm. The request that lets it write has a
	// Token, and must not be repeated.
	if m.Op == JOB || m.Op == JOBRUN {
		return m.Flags&AskFirst != 0 && m.Token == 0
	}
	return specs[m.Op].Repeatable
}
