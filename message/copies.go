package message

// MissingCopies is data that a node should store, but does not. Each service that stores anything reports it in this form.
type MissingCopies struct {
	Items []string `json:"items"` // such as "snapshot 7c01e2aa", the most valuable first
	// Companies are the companies whose share of the items this node lacks. The other owners of such a company have that share,
	// unless they report it as missing too. Companies is empty for data that is replicated by quorums, whose copies can be counted
	// from the directory and the replicas' status.
	Companies []CompanyID `json:"companies,omitempty"`
	Recent    bool        `json:"recent,omitempty"`  // the items were just created, and this node's copy is not overdue
	Error     string      `json:"error,omitempty"`   // why the node cannot fetch them; empty while it is doing so
	Lost      bool        `json:"lost,omitempty"`    // every node has answered that it has no copy
	Discard   string      `json:"discard,omitempty"` // the command that discards an item, if there is one
}

// Copying reports whether the copies are due and the node is fetching them, so that they are worth waiting for.
func (m MissingCopies) Copying() bool { return !m.Recent && m.Error == "" }
