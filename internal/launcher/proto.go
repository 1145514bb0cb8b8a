package launcher

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// maxLine limits the length of a line between the launcher, a host agent and a node. The longest line is the request that starts
// a node with a complete topology of 1024 nodes.
const maxLine = 64 << 20

// NodeConfig is the first line on a node's standard input. It has everything that the node needs to start.
type NodeConfig struct {
	ID         message.NodeID   `json:"id"`
	Settings   message.Settings `json:"settings"`
	Dir        string           `json:"dir"`         // the node's data directory and working directory
	Listen     string           `json:"listen"`      // for messages; port 0 means a free one
	HTTPListen string           `json:"http_listen"` // for HTTP, likewise
	// Advertise is the name or address that the node advertises if it listens on all interfaces.
	Advertise string   `json:"called,omitempty"`
	Control   string   `json:"control"`        // the launcher's control address on this machine; empty if there is none
	Hosts     []string `json:"hosts"`          // the hosts of the original nodes, by ID
	Host      string   `json:"host,omitempty"` // the current name of this node's host
	Zone      string   `json:"zone,omitempty"` // empty keeps the node's last one

	Temporary       bool   `json:"temporary"`   // the files are deleted when the cluster stops
	Incarnation     uint64 `json:"incarnation"` // counts the disks that the node has lost
	ForwardRequests bool   `json:"orders"`      // the launcher accepts requests through the node's pipes: see Pipe
	Join            bool   `json:"join"`        // the node was added or wiped, and starts the replicas that the directory assigns to it
	Debug           bool   `json:"debug"`

	Memory   uint64   `json:"memory,omitempty"`   // the --memory of this start; 0 keeps the node's last one
	Spill    string   `json:"spill,omitempty"`    // a directory for the heap's pages; empty: they are in memory
	Certs    string   `json:"certs,omitempty"`    // directory with the node's certificate; empty: no TLS
	Insecure bool     `json:"insecure,omitempty"` // as in Config
	Tokens   [][]byte `json:"tokens,omitempty"`   // as in Config
	Origins  []string `json:"origins,omitempty"`  // sites whose pages may use documents

	Pagers     []message.PagerHost `json:"pagers,omitempty"`      // the hosts that the remote pager may call
	PublicURLs []string            `json:"public_urls,omitempty"` // addresses at which a reverse proxy serves the cluster
}

// The kinds of Event. A comment names the fields that the event sets.
const (
	Listening = "listening" // both ports are open: Address and HTTP
	Ready     = "ready"     // the node has caught up with its companies
	Advanced  = "advanced"  // a long-running task, such as loading a snapshot, has made progress: Message
	Faulted   = "faulted"   // the node has applied version FaultVersion of the faults
	Flipped   = "flipped"   // the node has executed order FlipNumber: Flip, or else Code and Message
	Failed    = "failed"    // the node cannot continue and will exit: Code and Message
	Forwarded = "ordered"   // the node forwards the client request in Order
)

// Event is a line on a node's standard output.
type Event struct {
	Event        string       `json:"event"`
	Address      string       `json:"address,omitempty"`
	HTTP         string       `json:"http,omitempty"`
	FaultVersion uint64       `json:"turn,omitempty"`
	Code         string       `json:"code,omitempty"` // the name of a message.Code
	Message      string       `json:"message,omitempty"`
	Order        *PipeMessage `json:"order,omitempty"`

	FlipNumber uint64              `json:"flip_number,omitempty"`
	Flip       *message.MemoryFlip `json:"flip,omitempty"`
}

// Err returns the error of a Failed event, or of a Flipped event without a Flip.
func (e *Event) Err() error {
	code, ok := message.ParseCode(e.Code)
	if !ok || code == message.Done { // a failure must not look like a success
		code = message.Internal
	}
	return &message.Error{Code: code, Text: e.Message}
}

// NodeInput is any line after the first on a node's standard input: a peer list, the reply to a forwarded request, a power
// failure, or an order to flip a bit.
type NodeInput struct {
	Peers
	Answer     *PipeMessage `json:"answer,omitempty"`
	PowerFails bool         `json:"power_fails,omitempty"` // the node drops what it has not synced, and kills itself
	Flip       *FlipOrder   `json:"flip,omitempty"`
}

// FlipOrder tells a node to flip a bit in its memory. The node replies with a Flipped event.
type FlipOrder struct {
	Number uint64 `json:"number"` // matches the reply to the order
	Seed   uint64 `json:"seed"`
}

// Peers holds the current addresses of all nodes, and the injected faults that affect the receiver. Each line replaces all
// earlier ones, so a slow node may skip some.
type Peers struct {
	Peers        []message.Node   `json:"peers"`
	Down         []message.NodeID `json:"down,omitempty"`   // dead nodes, which must not be used as relays
	Faults       *faults.View     `json:"faults,omitempty"` // nil if no fault affects the node
	FaultVersion uint64           `json:"turn,omitempty"`   // the version of the faults; the node acknowledges it with Faulted
}

// lines returns a scanner for lines of up to maxLine bytes.
func lines(r io.Reader) *bufio.Scanner {
	s := bufio.NewScanner(r)
	s.Buffer(make([]byte, 0, 4096), maxLine)
	return s
}

// writeLine sends a value as a line of JSON, in one Write.
func writeLine(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append(b, '\n'))
	return err
}

// strictJSON decodes a single JSON value. It rejects unknown fields, which another version might send.
func strictJSON(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if d.More() {
		return errors.New("more than one value on a line")
	}
	return nil
}
