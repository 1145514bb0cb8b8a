package launcher

import (
	"dmalloc/message"
)

// The launcher and a host agent exchange JSON lines: requests on the agent's standard input, and reports on its standard output.
// Each request gets exactly one reply, a report with the same Number. Events are reports with Number 0.

// The operations of an agentRequest.
const (
	opOpenRoot = "home"    // lock Dir, which must not hold another cluster's files, or create a temporary directory; returns Dir
	opStart    = "start"   // start a node in Dir with the configuration Line; returns Pid
	opSend     = "send"    // send a node the peer list Line, replacing any that is still queued
	opAnswer   = "answer"  // send a node a Line that is never replaced: the reply to a request, a power failure or a flip
	opSignal   = "signal"  // send a node Signal: KILL, STOP or CONT
	opCorrupt  = "corrupt" // flip bits in the files in Dir, chosen by Seed; returns Flips
	opAside    = "aside"   // move a node's Dir aside; returns the new name, or "" if Dir does not exist
	opCopy     = "copy"    // write Copy into the directory of each node, including nodes that start later
	opRemove   = "remove"  // stop a node's process, if any, with SIGTERM and then SIGKILL, and delete its Dir
	opStop     = "stop"    // stop all nodes and remove temporary files
	opUnmap    = "unmap"   // make each mapd save its shared pages and fetch back its private ones
	opMachine  = "machine" // simulate for a node's mapd that Signal was sent to its whole machine
	opPlace    = "place"   // return the local Address from which this host reaches one of the hosts in To
	opReach    = "reach"   // connect to each address in To; returns Failures
	opPing     = "ping"    // do nothing (ping.go)
)

// agentRequest is a line from the launcher to a host agent. A field's comment begins with the operations that use the field, by
// their names in the protocol: "home", for example, is opOpenRoot.
type agentRequest struct {
	Number  uint64         `json:"number"` // the reply repeats it
	Do      string         `json:"do"`     // the operation
	Node    message.NodeID `json:"node,omitempty"`
	Run     uint64         `json:"run,omitempty"` // identifies one process of the node; reports repeat it
	Dir     string         `json:"dir,omitempty"`
	Host    string         `json:"host,omitempty"`    // home: the launcher's name for this host
	Temp    bool           `json:"temp,omitempty"`    // home: the cluster is temporary, so Dir is removed with it
	Remote  bool           `json:"remote,omitempty"`  // home: the launcher is on another machine
	Fresh   bool           `json:"fresh,omitempty"`   // home: move aside what an unfinished restore has left
	Kept    bool           `json:"kept,omitempty"`    // start: Dir must already hold the node's files
	Args    []string       `json:"args,omitempty"`    // start: the command-line arguments
	Line    string         `json:"line,omitempty"`    // start, send, answer: for the node's standard input
	Signal  string         `json:"signal,omitempty"`  // signal
	Seed    uint64         `json:"seed,omitempty"`    // corrupt
	Cluster string         `json:"cluster,omitempty"` // home: the id of the cluster
	Copy    string         `json:"copy,omitempty"`    // home, copy: the contents of cluster.json; empty if no copies are needed
	To      []string       `json:"to,omitempty"`      // place, reach
}

// The events that a host agent reports.
const (
	eventHello  = "hello"  // the first line; Version must match the launcher's, and Address is where ssh connected
	eventPing   = "ping"   // the host agent still runs (ping.go)
	eventLine   = "line"   // a node printed Line
	eventExited = "exited" // a node's process has exited: Text is its status, and Last what its error output says about that
)

// agentReport is a line from a host agent to the launcher: a reply or an event.
type agentReport struct {
	Number  uint64           `json:"number,omitempty"` // of the request that this replies to; 0 for an event
	Says    string           `json:"says,omitempty"`   // the kind of event
	Version int              `json:"version,omitempty"`
	Node    message.NodeID   `json:"node,omitempty"`
	Run     uint64           `json:"run,omitempty"`
	Pid     int              `json:"pid,omitempty"`
	Dir     string           `json:"dir,omitempty"`
	Line    string           `json:"line,omitempty"`
	Text    string           `json:"text,omitempty"`
	Last    string           `json:"last,omitempty"`
	Flips   []message.Flip   `json:"flips,omitempty"`
	Address string           `json:"address,omitempty"`
	Stored  []message.NodeID `json:"stored,omitempty"`  // home: the nodes that have files in Dir
	Warning string           `json:"warning,omitempty"` // home: for the user
	// Failures has one entry for each address in To: the connection error, or "" on success.
	Failures []string `json:"failures,omitempty"`
	Code     string   `json:"code,omitempty"` // the name of a message.Code if the request failed; Text is the error
}

// agentProtocolVersion must change whenever the meaning of requests or reports does, or of the lines that they carry.
const agentProtocolVersion = 7

// err returns the error that a reply carries, or nil if the request succeeded.
func (r *agentReport) err() error {
	if r.Code == "" {
		return nil
	}
	failure := Event{Code: r.Code, Message: r.Text} // a node's Failed event encodes errors in the same way
	return failure.Err()
}
