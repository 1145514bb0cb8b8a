package message

// Deed is the kind of an event in the launcher's event log (the chronicle). An event concerns a node, a link or the whole
// cluster.
type Deed string

// The kinds of events. An event about a node sets Happening.Node.
const (
	ClusterUp  Deed = "up"     // all nodes are running
	NodeKilled Deed = "kill"   // the node was killed on request
	NodeDied   Deed = "death"  // the node exited unexpectedly; Text is the reason
	NodePaused Deed = "pause"  // the node was paused
	NodeGoesOn Deed = "resume" // the node was resumed
	NodeStarts Deed = "start"  // the node was restarted; Text is "with an empty disk" if it lost its files
	NodeIsBack Deed = "revive" // the node has caught up
	NodeJoined Deed = "join"   // a new node has joined
	NodeLeaves Deed = "leave"  // the node is being drained
	NodeLeft   Deed = "left"   // the node has been drained, and its process has exited
	FaultBegan Deed = "fault"  // a fault was injected; Text describes it
	FaultEnded Deed = "heal"   // a fault was healed or has expired; Text describes it
	Announced  Deed = "drill"  // a drill reported what it is doing; Text is the report
)

// Happening is one event in the launcher's event log.
type Happening struct {
	Number uint64  `json:"number"` // starts at 1 when the launcher starts
	AtMS   int64   `json:"at_ms"`
	What   Deed    `json:"what"`
	Node   *NodeID `json:"node,omitempty"`
	Text   string  `json:"text,omitempty"`
}

// ChronicleRequest is the Data of CHRONICLE.
type ChronicleRequest struct {
	After  uint64 `json:"after,omitempty"`   // the number of the last event that the caller has
	WaitMS int64  `json:"wait_ms,omitempty"` // how long the launcher may wait for a new event
}

// Chronicle is the reply to CHRONICLE: the latest events, oldest first. The launcher retains 256 events.
type Chronicle struct {
	NowMS      int64       `json:"now_ms"` // by the launcher's clock
	Happenings []Happening `json:"happenings"`
}

// MaxAnnounced is the maximum length of an event's text, in bytes.
const MaxAnnounced = 200
