package message

// MonkeyRequest is the Data of MONKEY. If Do is empty, it only queries the monkey's status.
type MonkeyRequest struct {
	Do      MonkeyCommand `json:"do,omitempty"`
	EveryMS int64         `json:"every_ms,omitempty"` // the mean interval between the starts of faults; 0 means 30 s
	Faults  string        `json:"faults,omitempty"`   // the kinds of faults, in a drill's syntax; empty for the default kinds
	At      string        `json:"at,omitempty"`       // MonkeyLeaders or MonkeyBackups; empty for any node
	Seed    uint64        `json:"seed,omitempty"`     // 0 lets the launcher choose one
	ForMS   int64         `json:"for_ms,omitempty"`   // 0 means until it is stopped
}

// The bounds of MonkeyRequest.EveryMS.
const (
	MonkeyFastestMS = 1000
	MonkeySlowestMS = 3600 * 1000
)

// MonkeyCommand is a command to the monkey.
type MonkeyCommand string

// The commands.
const (
	MonkeyStart MonkeyCommand = "start"
	MonkeyStop  MonkeyCommand = "stop"
)

// The values of MonkeyRequest.At, which select the nodes that the monkey targets.
const (
	MonkeyLeaders = "leaders"
	MonkeyBackups = "backups"
)

// Monkey is the status of the current or last run of the launcher's chaos monkey, which injects and heals random node and link
// faults while the cluster is in use.
type Monkey struct {
	Running   bool           `json:"running"`
	Seed      uint64         `json:"seed"`
	EveryMS   int64          `json:"every_ms"`
	At        string         `json:"at,omitempty"`
	BeganMS   int64          `json:"began_ms"`
	TookMS    int64          `json:"took_ms"` // the duration of the run so far
	Faults    int            `json:"faults"`
	Kinds     map[string]int `json:"kinds"`           // Faults by kind
	Passed    int            `json:"passed"`          // faults that it skipped because they could have cost a majority
	Elections int            `json:"elections"`       // leader changes during the run, whatever their cause
	LongestMS int64          `json:"longest_ms"`      // the longest time for which a company had no leader
	Verified  int            `json:"verified"`        // the number of times that the replicas were compared
	Wrong     string         `json:"wrong,omitempty"` // describes a difference that it found between replicas; empty if none
	Now       string         `json:"now,omitempty"`   // what it is doing or waiting for
	Text      string         `json:"text"`            // a one-line summary
	// Script lists the monkey's actions as commands with pauses, which the shell or a drill can replay. The oldest lines are
	// dropped.
	Script []string `json:"script"`
}
