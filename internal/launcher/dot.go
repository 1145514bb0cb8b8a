package launcher

import (
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode"

	"gonum.org/v1/gonum/graph/formats/dot"
	"gonum.org/v1/gonum/graph/formats/dot/ast"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// Limits on a topology file. Even a verbose complete graph of 1024 nodes is smaller. The last two bound the parser's recursion.
const (
	maxDot       = 32 << 20
	maxSubgraphs = 10_000
	maxEdges     = 1 << 20
)

// Topology is the network that a DOT file describes.
type Topology struct {
	Nodes    int
	Edges    []message.Edge // sorted, each with its lower node first
	Names    []string       // what the file calls each node, by ID; nil if it uses the IDs
	Warnings []string       // likely mistakes; may be set even if there is an error
}

// ReadTopology reads the network topology of a cluster of n nodes from a file. If n is 0, the file determines the number.
func ReadTopology(path string, n int) (Topology, error) {
	f, err := os.Open(path)
	if err != nil {
		return Topology{}, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, maxDot+1)) // a pipe or a device has no size to check
	if err != nil {
		return Topology{}, message.Errorf(message.InvalidArgument, "cannot read the topology file: %v", err)
	}
	if len(b) > maxDot {
		return Topology{}, message.Errorf(message.InvalidArgument, "%s exceeds the %s limit for a topology file; check that it is the right file", path, message.SizeText(maxDot))
	}

	if b, err = text.Decode(b); err != nil { // handles a byte-order mark
		return Topology{}, message.Errorf(message.InvalidArgument, "%s: %v", path, err)
	}
	return ParseTopology(path, string(b), n)
}

// ParseTopology parses a connected, undirected DOT graph of n nodes.
//
// The attribute latency is the one-way delay, as a Go duration. "edge [latency=…]" sets the default for the later edges of its
// subgraph. Other attributes are ignored. If n is 0, the text determines the number of nodes. dotgraph.go says how they get their
// IDs. name is used only in errors.
func ParseTopology(name, text string, n int) (Topology, error) {
	if n < 0 || n > message.MaxNodes {
		return Topology{}, message.Errorf(message.InvalidArgument, "invalid number of nodes %d for a topology: expected 1 to %d", n, message.MaxNodes)
	}

	g := &dotGraph{name: name, index: map[string]vertex{}, edges: map[[2]vertex]time.Duration{}}
	statements, err := g.parse(normalizeSpace(text))
	if err == nil {
		_, err = g.block(statements, 0)
	}
	if err != nil {
		return Topology{Warnings: g.warnings}, err
	}
	return g.topology(n)
}

// normalizeSpace ends every line with "\n", which a comment needs. It converts other white space, such as a no-break space, which DOT
// would treat as a letter.
func normalizeSpace(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\r' || r == '\n':
			return '\n'
		case unicode.IsSpace(r):
			return ' '
		}
		return r
	}, strings.ReplaceAll(s, "\r\n", "\n")) + "\n"
}

// unquotedDuration matches a value such as 20ms, which DOT reads as two words.
var unquotedDuration = regexp.MustCompile(`=\s*(-?[0-9.]+[a-zµ]+)`)

// parse returns the statements of the only graph in text.
func (g *dotGraph) parse(text string) ([]ast.Stmt, error) {
	if strings.Count(text, "{")-1 > maxSubgraphs || strings.Count(text, "--")+strings.Count(text, "->") > maxEdges {
		return nil, g.errorf("the file exceeds the limit of %d subgraphs or %d edges; check that it is the right file", maxSubgraphs, maxEdges)
	}

	file, err := dot.ParseString(text)
	switch {
	case err == nil && len(file.Graphs) > 1:
		return nil, g.errorf("the file must contain exactly one graph, but has %d", len(file.Graphs))
	case err == nil && file.Graphs[0].Directed, err != nil && strings.HasPrefix(err.Error(), "undirected graph"):
		return nil, g.errorf("digraph and -> are not supported, because links are bidirectional; use graph and --")
	case err == nil:
		return file.Graphs[0].Stmts, nil
	}

	return nil, g.syntaxError(text, err)
}

// syntaxError rewords the parser's error, whose list of expected tokens has the names of its grammar.
func (g *dotGraph) syntaxError(text string, err error) error {
	position, rest, _ := strings.Cut(err.Error(), ": error: ")
	_, token, _ := strings.Cut(rest, "; got: ")
	if token == "end-of-file" {
		return g.errorf("unexpected end of file; expected a whole graph, such as graph { 0 -- 1; }")
	}

	advice := `write a graph such as graph { a -- {b c}; c -- "web-1" [latency="20ms"]; }`
	if value := unquotedDuration.FindStringSubmatch(text); value != nil {
		advice = "put a duration in quotes, as in " + message.Quote(value[1])
	}
	const longest = 60 // an unterminated string is the rest of the file
	return message.Errorf(message.InvalidArgument, "%s:%s: unexpected %.*s; %s", g.name, position, longest, strings.TrimPrefix(token, "unknown/"), advice)
}
