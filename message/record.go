package message

// Steps of RECORD, in Value. They apply only if the directory has no reply under the message's client and seq: section 4.
const (
	RecordQuery   = iota // store nothing; see RecordReply
	RecordResult         // store Data as a success
	RecordRefusal        // store a refusal with the code in Size and the text in Data
	RecordTable          // store the current definition of the table named in Data; no data if there is no such table
	RecordLookup         // store Data as a success that holds while the company in Size has the generation in Length
)
