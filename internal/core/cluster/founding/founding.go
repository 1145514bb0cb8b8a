package founding

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// Nodes with empty data directories must create exactly one cluster between them, or enter the one that exists. Each such node
// repeats a survey, in which it asks every listed peer for a Report, and passes the answers to Next. For new nodes A, B and C,
// of which A is the first in the list, that goes as follows:
//
//  1. B and C each find that all three are new. They Wait, and their reports now have the three nonces in Seen.
//  2. A finds the same three nonces, and finds them in the Seen of B and of C. It creates the Record (Found).
//  3. B and C find that A has a cluster, whose Record lists their nonces. They copy the Record (Adopt).
//
// A nonce is the random number that identifies a data directory. A node whose nonce is not in the Record, such as one that has
// lost its disk, must Join instead.

// Record says how a cluster was created. Every node computes the first directory from Settings and Hosts.
type Record struct {
	Settings message.Settings `json:"settings"`
	Hosts    []string         `json:"hosts"`              // of the founders, by node ID
	Founders []Founder        `json:"founders,omitempty"` // by node ID; empty if a launcher created the cluster
}

// Founder is a node as it was when the cluster was created.
type Founder struct {
	Address string `json:"address"`
	Nonce   uint64 `json:"nonce"`
}

// Report is what a node says about itself in reply to PEER.
type Report struct {
	// A node that has no cluster yet sends these.
	Nonce    uint64           `json:"nonce,omitempty"`   // identifies its data directory
	Peers    []string         `json:"peers,omitempty"`   // the addresses in its --peers
	Settings message.Settings `json:"settings,omitzero"` // of the cluster that it would create
	Seen     []uint64         `json:"seen,omitempty"`    // the nonces that it saw in its last survey: Step.Seen
	Site     message.Site     `json:"site,omitzero"`     // its zone and host

	// A member of a cluster sends these.
	Cluster string         `json:"cluster,omitempty"` // the cluster's ID; it is empty if and only if the node is new
	Node    message.Node   `json:"node,omitzero"`     // the member itself
	Record  *Record        `json:"record,omitempty"`
	Known   []message.Node `json:"known,omitempty"` // the other members, with their addresses
	// Recorded has the last start of each node that the member's directory knows of.
	Recorded []message.Node `json:"recorded,omitempty"`
}

// Answer is the outcome of asking one address.
type Answer struct {
	Address string
	Report  *Report // nil if there was no reply
	Failure string  // why there was none
}

// Survey is one round of asking all listed peers, including the node itself. It has an answer for each, sorted by address.
type Survey []Answer

// Action is what a node does next.
type Action int

// The actions. The package comment says when each applies.
const (
	Wait Action = iota
	Found
	Adopt
	Join
)

// Step is an action with its arguments.
type Step struct {
	Action   Action
	Why      string         // Wait: what the node is waiting for
	Conflict bool           // Wait: the configuration is wrong, so waiting will not help
	Seen     []uint64       // Wait: the nonces of all nodes, if all are new and agree; the next report must have them
	Record   Record         // Found, Adopt: to be stored before the node starts or answers again
	ID       message.NodeID // Found, Adopt
	Via      Answer         // Join: a member of the cluster
}

// Next decides what a node does after the survey now. self is this node's report, and address is its own entry in self.Peers.
// The caller must carry out the step before it starts the next survey.
func Next(self Report, address string, now Survey) Step {
	// Check that this node reaches itself, and sort out the peers that have a cluster and those that did not reply. A Step
	// without an Action is Wait.
	var members, silent []Answer
	for _, a := range now {
		switch {
		case a.Address == address && a.Report == nil: // FOUNDING4
			return Step{Why: fmt.Sprintf("this node cannot reach itself at %s (%s); check --advertise and --listen", address, a.Failure)}
		case a.Address == address && (a.Report.Cluster != "" || a.Report.Nonce != self.Nonce):
			return conflict("this node's address %s leads to another node; give each node its own entry in --peers", address)
		case a.Report == nil:
			silent = append(silent, a)
		case a.Report.Cluster != "":
			members = append(members, a)
		}
	}
	if len(members) > 0 {
		return enter(self, members)
	}

	// No peer has a cluster. The new nodes must be distinct, and agree on the settings.
	seen := map[uint64]string{} // addresses by nonce
	nonces := []uint64{}
	for _, a := range now {
		if a.Report == nil {
			continue
		}
		if other, twice := seen[a.Report.Nonce]; twice {
			return conflict("%s and %s lead to the same node, or to copies of one data directory; list each node once, and start each with an empty directory", other, a.Address)
		}
		seen[a.Report.Nonce] = a.Address
		nonces = append(nonces, a.Report.Nonce)
		if field, theirs, ours := difference(*a.Report, self); field != "" {
			return conflict("the node at %s has %s %s, but this node has %s; start all nodes with the same settings", a.Address, field, theirs, ours)
		}
	}

	// The first node creates the cluster, once every node has answered and has seen the same nonces.
	switch {
	case len(silent) > 0:
		return Step{Why: "a new cluster needs all of its nodes, but " + unanswered(silent)}
	case address != now[0].Address: // FOUNDING2
		return Step{Why: fmt.Sprintf("all nodes are up; waiting for the node at %s to create the cluster", now[0].Address), Seen: nonces}
	}
	for _, a := range now[1:] {
		if !slices.Equal(a.Report.Seen, nonces) { // FOUNDING1
			return Step{Why: fmt.Sprintf("all nodes are up, but the node at %s has not reached all of them yet", a.Address), Seen: nonces}
		}
	}
	// This node is the first of the list, so its ID is 0, and Step.ID needs no value.
	return Step{Action: Found, Record: newRecord(self.Settings, now)}
}

func conflict(format string, args ...any) Step {
	return Step{Why: fmt.Sprintf(format, args...), Conflict: true}
}

// unanswered describes the peers that did not reply.
func unanswered(silent []Answer) string {
	parts := make([]string, len(silent))
	for i, a := range silent {
		parts[i] = fmt.Sprintf("%s (%s)", a.Address, a.Failure)
	}
	return "there is no reply from " + strings.Join(parts, ", ")
}

// enter decides how this node enters an existing cluster: as one of its founders, or by joining. members are the answers from
// the nodes of that cluster.
func enter(self Report, members []Answer) Step {
	via := members[0]
	for _, a := range members {
		if a.Report.Cluster != via.Report.Cluster {
			return conflict("the node at %s belongs to cluster %s, but the node at %s belongs to cluster %s; list the nodes of one cluster in --peers", via.Address, via.Report.Cluster, a.Address, a.Report.Cluster)
		}
		// Prefer a member whose record lists the founders.
		if len(a.Report.Record.Founders) > len(via.Report.Record.Founders) {
			via = a
		}
	}

	r := via.Report.Record
	id := slices.IndexFunc(r.Founders, func(f Founder) bool { return f.Nonce == self.Nonce })
	if id >= 0 && !hasRun(message.NodeID(id), members) { // FOUNDING3
		return Step{Action: Adopt, Record: *r, ID: message.NodeID(id)}
	}
	return Step{Action: Join, Via: via}
}

// hasRun reports whether any member knows of a start of the node. An empty directory that has the node's nonce is then
// an old copy.
func hasRun(id message.NodeID, members []Answer) bool {
	started := func(n message.Node) bool { return n.ID == id && (n.Boot > 0 || n.Incarnation > 0 || n.Gone) } // Boot counts starts
	return slices.ContainsFunc(members, func(a Answer) bool {
		return started(a.Report.Node) || slices.ContainsFunc(a.Report.Known, started)
	})
}

// newRecord returns the record of a new cluster, whose ID is a hash of the nonces of all its nodes.
func newRecord(settings message.Settings, all Survey) Record {
	r := Record{Settings: settings}
	sum := sha256.New()
	for _, a := range all {
		r.Founders = append(r.Founders, Founder{a.Address, a.Report.Nonce})
		r.Hosts = append(r.Hosts, cmp.Or(a.Report.Site.Host, HostOf(a.Address)))
		r.Settings.Zones = append(r.Settings.Zones, a.Report.Site.Zone)
		sum.Write(binary.LittleEndian.AppendUint64(nil, a.Report.Nonce))
	}
	if slices.Max(r.Settings.Zones) == "" { // no node has a zone
		r.Settings.Zones = nil
	}
	r.Settings.Cluster = hex.EncodeToString(sum.Sum(nil)[:8])
	return r
}

// HostOf returns the host part of HOST:PORT.
func HostOf(address string) string {
	return strings.Trim(address[:max(strings.LastIndexByte(address, ':'), 0)], "[]")
}

// difference names the first setting in which two new nodes disagree, with the value of each.
func difference(a, b Report) (field, first, second string) {
	x, y := describe(a), describe(b)
	for i := range x {
		if x[i] != y[i] {
			return x[i].name, x[i].value, y[i].value
		}
	}
	return "", "", ""
}

type setting struct{ name, value string }

// describe lists the settings on which the nodes of a new cluster must agree.
func describe(r Report) []setting {
	s := r.Settings
	registers, replaceAfter := "plain", "never"
	if s.Signed {
		registers = "signed"
	}
	if ms, ever := s.ReplacementDelay(); ever {
		replaceAfter = fmt.Sprintf("%gs", float64(ms)/1000)
	}
	cache := cmp.Or(s.Cache, message.DefaultCache)
	return []setting{
		{"--peers", strings.Join(r.Peers, ",")},
		{"a binary for data format", fmt.Sprint(s.Version)},
		{"--replicas", fmt.Sprint(s.Replicas)},
		{"--memory", message.FormatSize(s.Memory)},
		{"--companies", fmt.Sprint(s.Companies)},
		{"--registers", registers},
		{"--register-replicas", fmt.Sprint(s.RegisterReplicas)},
		{"--acks", s.Acks},
		{"--replace-after", replaceAfter},
		{"--cache", message.FormatSize(cache)},
		{"--write-back", fmt.Sprint(s.WriteBack)},
		{"--runs", fmt.Sprint(s.Runs)},
	}
}
