package sysdump

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Source is the part of client.Heap that a dump uses.
type Source interface {
	Directory(ctx context.Context) (*message.Directory, error)
	Nodes(ctx context.Context) ([]client.Node, error)
	Companies(ctx context.Context) ([]client.Company, error)
	Status(ctx context.Context) (health.Report, error)
	// Ask sends a node one message and waits for its answer.
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
}

const (
	NodeTime        = 5 * time.Second // the shortest time limit per node
	firstReplyShare = 5               // a node's first reply may take a fifth of the limit

	width    = 32        // nodes queried concurrently
	logLines = 200       // of each company
	maxFile  = 1 << 20   // bytes per file; longer files are truncated
	maxNode  = 4 << 20   // bytes of one node's files
	maxAll   = 256 << 20 // bytes in the whole archive
)

// file is one member of the archive.
type file struct {
	name string
	data []byte
}

// part holds what was collected from one source: a node, or the cluster as a whole.
type part struct {
	dir      string // in the archive, with a trailing slash
	files    []file
	size     int      // bytes of all files
	problems []string // what could not be collected, and why
	answered bool     // the node answered the first request
}

// fail records why a file is missing or incomplete (SYSDUMP1).
func (p *part) fail(subject string, err error) {
	p.problems = append(p.problems, p.dir+subject+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
}

// add adds a file, and truncates or omits it to stay within the size limits (SYSDUMP2).
func (p *part) add(name string, data []byte) {
	if len(data) > maxFile {
		data = append(bytes.Clone(data[:maxFile]), "\n… truncated\n"...)
		p.fail(name, fmt.Errorf("truncated at %s", message.SizeText(maxFile)))
	}
	if p.size+len(data) > maxNode {
		p.fail(name, fmt.Errorf("omitted: each node's files are limited to %s", message.SizeText(maxNode)))
		return
	}
	p.size += len(data)
	p.files = append(p.files, file{p.dir + name, data})
}

// addJSON adds a JSON file, indented and filtered (SYSDUMP3).
func (p *part) addJSON(name string, data []byte) {
	clean, err := filterJSON(data)
	if err != nil {
		p.fail(name, fmt.Errorf("the reply is not valid JSON: %w", err))
		return
	}
	p.add(name, clean)
}

// collectCluster collects this client's view of the cluster. It also returns the directory, which is empty if it could not be read.
func collectCluster(ctx context.Context, s Source, limit time.Duration) (*part, *message.Directory) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	p := &part{dir: "cluster/"}
	keep := func(name string, v any, err error) {
		if err != nil {
			p.fail(name, err)
			return
		}
		p.addJSON(name, message.JSON(v))
	}

	report, err := s.Status(ctx)
	filterWarnings(&report)
	keep("status.json", report, err)
	if err == nil {
		faults := append([]health.Fault{}, report.Faults...) // an empty list is encoded as [], not null
		keep("faults.json", faults, nil)
	}
	p.add("verdict.txt", []byte(report.Verdict+"\n"))

	nodes, err := s.Nodes(ctx)
	keep("nodes.json", nodes, err)
	companies, err := s.Companies(ctx)
	keep("companies.json", companies, err)

	d, err := s.Directory(ctx)
	keep("directory.json", d, err)
	if d == nil {
		return p, &message.Directory{}
	}
	keep("settings.json", d.Settings, nil)

	// The versions bypass addJSON, whose filter would remove strings under member names that it does not know.
	versions := map[message.NodeID]string{}
	for _, n := range report.Nodes {
		versions[n.ID] = n.Version
	}
	indented, _ := json.MarshalIndent(versions, "", "  ") // cannot fail
	p.add("versions.json", append(indented, '\n'))
	return p, d
}

// filterWarnings redacts the warnings of a status report. A warning about a failed backup ends with the backup's error text,
// which could quote user data. No other warning includes an error text.
func filterWarnings(r *health.Report) {
	if r.Backup == nil {
		return
	}
	for i, warning := range r.Warnings {
		longest := "" // one error may end with another
		for _, f := range r.Backup.Failures {
			if strings.HasSuffix(warning, f.Error) && len(f.Error) > len(longest) {
				longest = f.Error
			}
		}
		if longest != "" {
			r.Warnings[i] = strings.TrimSuffix(warning, longest) + filterError(longest)
		}
	}
}

// nodeRequest is a request that each node receives, and the file name for its reply.
type nodeRequest struct {
	name    string
	message *message.Message
	filter  func([]byte) []byte // for a reply that is text; nil for JSON
}

func query(sql string) *message.Message {
	m := message.New(message.SQL)
	m.Data = []byte(sql)
	return m
}

// nodeRequests lists the requests for a node. The most useful come first, because the node may run out of time.
func nodeRequests(d *message.Directory, n message.NodeID) []nodeRequest {
	all := []nodeRequest{
		{"goroutines.txt", message.New(message.GOROUTINES), filterStacks},
		{"journal.txt", message.New(message.JOURNAL), filterJournal},
		{"stats.json", message.New(message.STATS), nil},
		{"metrics.txt", message.New(message.METRICS), withoutSecretText},
		{"elections.json", message.New(message.ELECTIONS), nil},
		{"directory.json", message.New(message.DIRECTORY), nil},
		{"tables/companies.json", query("SELECT * FROM companies ORDER BY id"), nil},
		{"tables/owners.json", query("SELECT * FROM owners ORDER BY company, replica"), nil},
		{"tables/nodes.json", query("SELECT * FROM nodes ORDER BY id"), nil},
	}
	if len(d.Snapshots) > 0 { // otherwise the request could make a node open its snapshot store needlessly
		all = append(all, nodeRequest{"snapshots.json", message.New(message.KEPT), nil}) // the snapshots that the node stores
	}

	// Ask for the latest Raft log entries of each company of which the node has a replica.
	for i := range d.Companies {
		for _, o := range d.Companies[i].Owners {
			if o.Node == n {
				m := message.New(message.LOG)
				m.Company = d.Companies[i].ID
				message.Set(m, message.LogRequest{Count: logLines})
				all = append(all, nodeRequest{fmt.Sprintf("log/company-%s.txt", d.Companies[i].ID), m, nil})
				break
			}
		}
	}
	return all
}

// collectNode collects everything from one node. It gives up on a node that does not respond to the first request.
func collectNode(ctx context.Context, s Source, d *message.Directory, n message.NodeID, limit time.Duration) *part {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p := &part{dir: fmt.Sprintf("nodes/%s/", n)}

	firstCtx, cancelFirst := context.WithTimeout(ctx, limit/firstReplyShare)
	defer cancelFirst()
	reply, err := s.Ask(firstCtx, n, message.New(message.STATUS))

	requests := nodeRequests(d, n)
	p.answered = err == nil
	if !p.answered {
		p.fail("status.json", err)
		maybeStarting := message.CodeOf(err) == message.Unavailable && firstCtx.Err() == nil
		if maybeStarting {
			p.takeIfStarting(firstCtx, s, n, requests[:2]) // GOROUTINES and JOURNAL
		}
		return p
	}
	p.addJSON("status.json", reply.Data)

	for _, q := range requests {
		if ctx.Err() != nil {
			p.fail(q.name, fmt.Errorf("skipped: the node exceeded its time limit of %v", limit))
			continue
		}
		p.take(ctx, s, n, q)
	}
	return p
}

// takeIfStarting adds the replies to GOROUTINES and JOURNAL. A node that is still opening its files answers only these, and they show
// what it is doing. A failure is not recorded as another problem, because the node is then simply down.
func (p *part) takeIfStarting(ctx context.Context, s Source, n message.NodeID, requests []nodeRequest) {
	for _, q := range requests {
		reply, err := s.Ask(ctx, n, q.message)
		if err != nil {
			return
		}
		p.add(q.name, q.filter(reply.Data))
	}
}

// take sends one request and adds the reply as a file.
func (p *part) take(ctx context.Context, s Source, n message.NodeID, q nodeRequest) {
	a, err := s.Ask(ctx, n, q.message)
	switch {
	case err != nil:
		p.fail(q.name, err)
	case q.filter != nil:
		p.add(q.name, q.filter(a.Data))
	case q.message.Op == message.LOG:
		p.addLog(q.name, a.Data)
	default:
		p.addJSON(q.name, a.Data)
	}
}

// addLog adds the entries of a company's log as readable text.
func (p *part) addLog(name string, data []byte) {
	var lines []message.LogLine
	if err := json.Unmarshal(data, &lines); err != nil {
		p.fail(name, err)
		return
	}

	var b bytes.Buffer
	for _, l := range lines {
		l.Key = "" // the request did not ask for keys, but if a node sent one, formatting l would print it
		fmt.Fprintf(&b, "%d %s", l.Index, l)
		if l.Size > 0 {
			fmt.Fprintf(&b, " %d", l.Size)
		}
		b.WriteByte('\n')
	}
	p.add(name, b.Bytes())
}
