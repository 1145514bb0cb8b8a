package message

// The kinds of feed, which the length of a FEED selects.
const (
	PlainFeed = 0 // changes in the log, as FeedRows
	LiveFeed  = 1 // changes of live documents, as FeedRows
	KeyFeed   = 2 // changes in the log, with their values
)
