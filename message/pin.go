package message

// The steps of PIN, in its Value. PIN reads a range of a company's keys as they were at one instant, which is called a view (and
// is unrelated to the type View). The client chooses a random Token for the view. A view is not replicated: it exists only on the
// node that opened it.
const (
	// PinOpen goes to the company's leader, with the range as the CheckKeys item in Data. It replaces the view with the same Token.
	// The reply's Value is the node that has the view. Conflict names a prepared transaction that will change a key in the range,
	// and OutOfMemory means that the node has too many views of the company.
	PinOpen = iota
	// PinRead returns the rows of a view from the key in Data on, encoded as for ScanValues. The reply's Length is 1 if more rows
	// follow. Missing means that the view has expired. Size may ask for more bytes than usual.
	PinRead
	// PinClose releases a view.
	PinClose
)
