package message

// LauncherEventKind is the kind of an event in the launcher's event log (the chronicle). An event concerns a node, a link or the whole
// cluster.
type LauncherEventKind string

// The kinds of events. An event about a node sets LauncherEvent.Node.
const (
	ClusterUp     LauncherEventKind = "up"     // all nodes are running
	NodeKilled    LauncherEventKind = "kill"   // the node was killed on request
	NodeDied      LauncherEventKind = "death"  // the node exited unexpectedly; Text is the reason
	NodePaused    LauncherEventKind = "pause"  // the node was paused
	NodeResumed   LauncherEventKind = "resume" // the node was resumed
	NodeRestarted LauncherEventKind = "start"  // the node was restarted; Text is "with an empty disk" if it lost its files
	NodeCaughtUp  LauncherEventKind = "revive" // the node has caught up
	NodeJoined    LauncherEventKind = "join"   // a new node has joined
	NodeDraining  LauncherEventKind = "leave"  // the node is being drained
	NodeLeft      LauncherEventKind = "left"   // the node has been drained, and its process has exited
	FaultBegan    LauncherEventKind = "fault"  // a fault was injected; Text describes it
	FaultEnded    LauncherEventKind = "heal"   // a fault was healed or has expired; Text describes it
	Announced     LauncherEventKind = "drill"  // a drill reported what it is doing; Text is the report

	NodeCorrupted LauncherEventKind = "corrupt" // a bit was flipped in the node's memory; Text says where
)

// LauncherEvent is one event in the launcher's event log.
type LauncherEvent struct {
	Number uint64            `json:"number"` // starts at 1 when the launcher starts
	AtMS   int64             `json:"at_ms"`
	What   LauncherEventKind `json:"what"`
	Node   *NodeID           `json:"node,omitempty"`
	Text   string            `json:"text,omitempty"`
}

// ChronicleRequest is the Data of CHRONICLE.
type ChronicleRequest struct {
	After  uint64 `json:"after,omitempty"`   // the number of the last event that the caller has
	WaitMS int64  `json:"wait_ms,omitempty"` // how long the launcher may wait for a new event
}

// Chronicle is the reply to CHRONICLE: the latest events, oldest first. The launcher retains 256 events.
type Chronicle struct {
	NowMS      int64           `json:"now_ms"` // by the launcher's clock
	Happenings []LauncherEvent `json:"happenings"`
}

// MaxAnnounced is the maximum length of an event's text, in bytes.
const MaxAnnounced = 200
