package message

// Repeatable reports whether a request to one node may be sent again while its reply is outstanding: doing it twice has
// the same effect as doing it once. Logged operations are not listed, because the log deduplicates them.
//
// Copies of such a request carry the same Client and Seq, so that a node can answer them all with one execution.
func (m *Message) Repeatable() bool {
	switch m.Op {
	case TEST, FORMAT, STATUS, DIRECTORY, ELECTIONS, WHOISLEADER, SQL, LOG, VERIFY, SPACE, GOROUTINES, METRICS, JOURNAL,
		KEPT, STORE, CHECK, FETCH, SIGN, PROVE, LEAVES, REGCONF, REGLIST, REGSHOW:
		return true
	case JOB, JOBRUN: // until it is allowed to write
		return m.Flags&AskFirst != 0 && m.Token == 0
	}
	return false
}
