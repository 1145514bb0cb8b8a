package cluster

import (
	"dmalloc/message"
)

// The launcher speaks with each warden in lines of JSON: orders on the warden's standard input, reports
// on its standard output. Every order is answered by one report with its number; what happens by itself
// has number 0.

// What an order asks.
const (
	opHome    = "home"    // use Dir, which must hold no files of another cluster than Cluster, or a new temporary directory; answers Dir
	opStart   = "start"   // start a node in Dir, give it Line; answers Pid
	opSend    = "send"    // give a node a further Line, in the place of one that it has not read yet
	opAnswer  = "answer"  // give a node a Line that no later one replaces: the answer to an order of its own, or a power failure
	opSignal  = "signal"  // send a node Signal: KILL, STOP or CONT
	opCorrupt = "corrupt" // flip bits in the files in Dir by Seed; answers Flips
	opAside   = "aside"   // move a node's Dir out of the way; answers the new name, empty if there was none
	opCopy    = "copy"    // put Copy with the files of each node, and with those of nodes that start later
	opRemove  = "remove"  // end a node's process, if there is one, politely first, and delete its Dir
	opStop    = "stop"    // end all nodes, remove what is temporary
	opUnmap   = "unmap"   // have the mapds save and bring back the pages of programs
	opMachine = "machine" // do to a node's mapd what Signal would do to its machine
	opPlace   = "place"   // find the Address by which this host reaches one of the hosts To
	opReach   = "reach"   // connect to each address in To; answers Failures
)

type agentRequest struct {
	Number  uint64         `json:"number"`
	Do      string         `json:"do"`
	Node    message.NodeID `json:"node,omitempty"`
	Run     uint64         `json:"run,omitempty"` // numbers the starts of a node's processes: reports carry it
	Dir     string         `json:"dir,omitempty"`
	Host    string         `json:"host,omitempty"`    // home: the name that the launcher knows this host by
	Temp    bool           `json:"temp,omitempty"`    // home: remove Dir in the end
	Kept    bool           `json:"kept,omitempty"`    // start: Dir must hold files from before
	Args    []string       `json:"args,omitempty"`    // start: after the program's name
	Line    string         `json:"line,omitempty"`    // start, send, answer: for the node's standard input
	Signal  string         `json:"signal,omitempty"`  // signal
	Seed    uint64         `json:"seed,omitempty"`    // corrupt
	Cluster string         `json:"cluster,omitempty"` // home: the id of the cluster
	Copy    string         `json:"copy,omitempty"`    // home, copy: cluster.json; empty as long as it is not worth keeping
	To      []string       `json:"to,omitempty"`      // place, reach
}

// What a report tells that nobody asked for.
const (
	eventHello  = "hello"  // the warden's first line; Version must be the launcher's, Address is where an agent reached it
	eventLine   = "line"   // a node printed Line
	eventExited = "exited" // a node's process has ended: Text is how, Last its last words
)

type agentReport struct {
	Number  uint64           `json:"number,omitempty"`
	Says    string           `json:"says,omitempty"`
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
	// Failures are why addresses could not be reached, in the order of To; empty for those that could.
	Failures []string `json:"failures,omitempty"`
	Code     string   `json:"code,omitempty"` // an order was refused: the word of a message.Code; Text says why
}

// wardenVersion changes with the meaning of orders and reports.
const agentProtocolVersion = 5

func (r *agentReport) err() error {
	if r.Code == "" {
		return nil
	}
	return (&Event{Code: r.Code, Message: r.Text}).Err()
}
