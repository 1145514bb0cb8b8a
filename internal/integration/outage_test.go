package integration_test

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// outageLauncher keeps an outage as it is. Its changes of membership wait for a majority, as those of the real launcher do.
type outageLauncher struct{ *shellLauncher }

func (outageLauncher) Kill(context.Context, message.NodeID) error            { return nil }
func (outageLauncher) Pause(context.Context, message.NodeID) error           { return nil }
func (outageLauncher) Resume(context.Context, message.NodeID) error          { return nil }
func (outageLauncher) FailPower(context.Context, message.NodeID, bool) error { return nil }
func (outageLauncher) FailPowerAll(context.Context, time.Duration) error     { return nil }

func (outageLauncher) Fault(context.Context, string, time.Duration) (client.Fault, error) {
	return client.Fault{}, nil
}

func (outageLauncher) Revive(ctx context.Context, _ message.NodeID, wipe bool, _ func(string)) error {
	if wipe && wait.Sleep(ctx, 5*time.Second) { // for an election
		return message.Errorf(message.Unavailable, "the node was not wiped")
	}
	return ctx.Err()
}

func (outageLauncher) Upgrade(ctx context.Context) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func (l outageLauncher) AddNode(ctx context.Context, _ string, _ func(string)) (client.Node, error) {
	if len(l.Nodes) == 1 { // otherwise the directory has a majority, which is all that it needs
		<-ctx.Done()
	}
	return client.Node{}, ctx.Err()
}

func (outageLauncher) RemoveNode(ctx context.Context, _ message.NodeID, _ func(string)) (client.Removal, error) {
	<-ctx.Done()
	return client.Removal{}, ctx.Err()
}

// eachOutage runs a test on a cluster that has lost every majority, and on one whose directory still has its majority. There, a
// command gets past its lookups. The cluster has something of every kind.
func eachOutage(t *testing.T, test func(t *testing.T, l *shellLauncher, snapshot []byte)) {
	slow.Skip(t)
	for name, nodes := range map[string]int{"everything": 3, "one company": 5} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				l := newShellLauncher(t, nodes, testcluster.Companies(1), testcluster.ReplaceAfter(time.Hour))
				file := filepath.Join(t.TempDir(), "file")
				shellWriteFile(t, file, shellModule(""))
				l.do("m 100 as block; m 100 as other; kv table t text any; kv table blobs content any; kv put t a 1; ns add todo; reg w 1 1",
					`doc add todo/a {"_id":"x"}`, "job add mine "+file, "snap; snap save last "+file)
				if owners := testcluster.Must[*message.Directory](t)(l.conn.Directory(t.Context())).Company(1).OwnerNodes(); !slices.Equal(owners, []message.NodeID{0, 1, 2}) {
					t.Fatalf("company 1 is on nodes %v", owners)
				}
				l.do("kill 1 2 --yes; sleep 2s") // until no leader lease is left
				test(t, l, testcluster.Must[[]byte](t)(os.ReadFile(file)))
			})
		})
	}
}

// inWaves runs many cases at once, which is quick in virtual time. Those that destroy what others use come second, and those that
// end the outage come last.
func inWaves[T any](all []T, name func(T) string, run func(T)) {
	wave := func(x T) int {
		switch s := name(x); {
		case strings.HasPrefix(s, "recover"):
			return 2
		case regexp.MustCompile(`^(f |kv drop|\w+ rm|drop[A-Z]|reg spread|spread|origins)`).MatchString(s):
			return 1
		}
		return 0
	}
	for now := range 3 {
		var wg sync.WaitGroup
		for _, x := range all {
			if wave(x) == now {
				wg.Go(func() { run(x) })
			}
		}
		wg.Wait()
	}
}

// shellSamples returns two lines for each form in the command tables: without its optional parts, and with all of them.
func shellSamples(values map[string]string) (lines []string) {
	for _, synopsis := range regexp.MustCompile("(?s)```text\n(.*?)\n```").FindAllStringSubmatch(repl.Markdown(), -1) {
		for line := range strings.Lines(synopsis[1]) {
			form, _, _ := strings.Cut(strings.TrimSpace(line), "  ")
			for _, variant := range []string{regexp.MustCompile(` \[.*?\]`).ReplaceAllString(form, ""), form} {
				words := strings.Fields(strings.NewReplacer("[", "", "]", "", "...", "").Replace(variant))
				for i, w := range words {
					if words[i], _, _ = strings.Cut(w, "|"); values[w] != "" {
						words[i] = values[w]
					} else if w != strings.ToLower(w) {
						words[i] = "1"
					}
				}
				lines = append(lines, strings.Join(words, " "))
			}
		}
	}
	return slices.Compact(lines)
}

// REPL8: no command waits without making progress.
func TestEveryCommandReturnsWithoutAMajority(t *testing.T) {
	slow.Thorough(t)
	const limit = 20 * time.Second // some commands try several things in turn
	// These wait by design: until Ctrl-C, or for as long as an argument says.
	waitsByDesign := regexp.MustCompile(`^(sleep|watch|drill)\b|^(kv|doc) watch .*--for|^lock .*--wait|^kill all --power --for`)
	// These samples of long commands are refused before they could wait, as in a script, for their arguments, or without a hold
	// or a demo. TestDemoWaitsOutALostQuorum stops a demo without a majority.
	refused := regexp.MustCompile(`^(watch|kv watch|doc watch|recover|raft (step|drop|timeout)|demo stop|kv put t \{|snap save .*--since)`)
	eachOutage(t, func(t *testing.T, l *shellLauncher, snapshot []byte) {
		lines := shellSamples(map[string]string{"ADDRESS": "block", "FILE": "@file", "SNAPSHOT": "last", "TABLE": "t", "KEYS": "text", "KEY": "a", "PREFIX": "a", "TYPE": "any",
			"JSON": "{}", "DOCUMENT": "todo/a", "NAMESPACE": "todo", "ENTRY": "@0", "TARGET": "b", "TOOL": "hash", "PAGER": "live", "URL": "http://127.0.0.1:1", "LABEL": "fresh",
			"WORD": "word", "LINE": "r block 1", "DURATION": "1h", "TTL": "10s", "LENGTH": "1s", "OFFSET": "+2s", "GROUPS": "0|1", "PERCENT": "10%", "SHARE": "10%", "LIE": "old",
			"JOB": "count", "MODULE": "mine", "NAME": "timing", "VALUE": "on", "COMMAND": "nodes", "LOCK": "a", "NODE": "0", "ID": "1", "DIR": t.TempDir(), "COLUMNS": "key",
			"ENCODING": "utf-8", "COLUMN": "none", "CSV": "--decimal point", "OPTION": "--seed 1", "HOW": "--seed 1", "QUERY": "select * from extents"})
		inWaves(lines, func(line string) string { return line }, func(line string) {
			file, content := filepath.Join(t.TempDir(), "file"), `{"_id":"a","entries":[]}`
			for prefix, special := range map[string]string{"kv import": `{"key":"a","value":1}`, "snap load": string(snapshot), "snap restore": string(snapshot), "job add": shellModule("")} {
				if strings.HasPrefix(line, prefix) {
					content = special
				}
			}
			shellWriteFile(t, file, content)
			var out shellBuffer
			o := l.options()
			o.Control, o.Commands, o.Timeout, o.Output = outageLauncher{l}, []string{strings.ReplaceAll(line, "@file", file)}, time.Second, "json"
			c, err := repl.ParseCall(o.Commands[0])
			if line == "commit" {
				o.Commands = []string{"begin", "kv put t a 2", line}
			}
			o.In, o.Out, o.Err = strings.NewReader(""), &out, new(shellBuffer)
			ctx, cancel := context.WithCancel(t.Context()) // not a deadline, which the command could see
			defer time.AfterFunc(limit, cancel).Stop()
			repl.Run(ctx, o)
			said := out.take()
			switch {
			case ctx.Err() != nil && !waitsByDesign.MatchString(line):
				t.Errorf("`%s` is still running after %v with a timeout of %v", line, limit, o.Timeout)
			case err != nil, c.Verb.Long && strings.Contains(said, `"code":"invalid_argument"`) && !refused.MatchString(line):
				t.Errorf("`%s` is not a valid sample; add values for its placeholders: %v %.300s", line, err, said)
			}
		})
	})
}

func TestCommandsExplainALostMajority(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1), testcluster.ReplaceAfter(time.Hour))
		l.do("kv table t text int; kill 2; verify; kill 1 --yes; sleep 2s")
		for _, x := range []struct {
			line, want string
			status     int
			limit      time.Duration
		}{
			{"verify", "the directory was not verified", repl.ExitFailed, 3 * time.Second},
			{"verify 1", "company 1 was not verified", repl.ExitFailed, 3 * time.Second},
			{"nodes", "company 1 is unavailable (1 of 3 owners alive)", repl.ExitOK, 3 * time.Second},
			{"upgrade --yes", "the cluster was not upgraded: company 0 is unavailable", repl.ExitFailed, 3 * time.Second},
			{"snap", "company 0 is unavailable", repl.ExitFailed, 3 * time.Second},
			{"kv watch t --for 3s", "company 1 has no majority", repl.ExitFailed, 5 * time.Second},
			{"revive 2 --wipe --yes", "was not wiped", repl.ExitFailed, 7 * time.Second}, // only the launcher may say that it has failed
		} {
			var out shellBuffer
			o, begin := l.options(), time.Now()
			o.Control, o.Commands, o.Timeout = outageLauncher{l}, []string{x.line}, 2*time.Second
			o.In, o.Out, o.Err = strings.NewReader(""), &out, &out
			if status, said := repl.Run(t.Context(), o), out.take(); status != x.status || !strings.Contains(said, x.want) || time.Since(begin) > x.limit {
				t.Errorf("`%s`: status %d after %v of virtual time: %s", x.line, status, time.Since(begin), said)
			}
		}
	})
}

// WEB2: no route waits for a majority for as long as it may take to work.
func TestEveryRouteReturnsWithoutAMajority(t *testing.T) {
	slow.Thorough(t)
	const limit = 2 * web.MaxTimeout
	waitsByDesign := []string{"acquireLock", "pollPager"} // for as long as the field wait says
	eachOutage(t, func(t *testing.T, l *shellLauncher, snapshot []byte) {
		s := testcluster.Must[*web.Server](t)(web.New(web.Config{Heap: web.Client{Heap: l.conn.Heap}, Control: outageLauncher{l}, Graph: l.conn.Graph}))
		defer s.Close(t.Context())
		names := strings.NewReplacer("/config", "/block", "/accounts", "/t", "/nodes/3", "/nodes/1", "/nodes/4", "/nodes/1", "$token", "1", "$rev", "1", "timeout=10m", "")
		// origins and list share a mutex, for which virtual time cannot wait.
		inWaves(httpGoodRequests(), func(row httpGoodRequest) string { return row.name }, func(row httpGoodRequest) {
			if row.name == "loadSnapshot" {
				row.body = string(snapshot)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(limit, cancel).Stop()
			s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, row.method, "http://127.0.0.1:8000"+names.Replace(row.path), strings.NewReader(names.Replace(row.body))))
			if ctx.Err() != nil && !slices.Contains(waitsByDesign, row.name) {
				t.Errorf("%s: %s %s is still running after %v", row.name, row.method, row.path, limit)
			}
		})
	})
}

// The timeout bounds each step of long work, and not their sum.
func TestLongWorkOutlastsTheTimeout(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		file := filepath.Join(t.TempDir(), "file")
		rows := []byte("key,value\n")
		for i := range 12_000 {
			rows = fmt.Appendf(rows, "k%d,1\n", i)
		}
		shellWriteFile(t, file, string(rows))
		l.do("kv table t text int", "kv import t "+file, "kv table u text int", "kv import u "+file, "lead all 0", "slow 0 1 50ms", "slow 0 2 50ms")
		const timeout = 300 * time.Millisecond
		for _, line := range []string{"kv rm t --prefix k", "kv drop u"} {
			begin := time.Now()
			if status, _, said := l.run(repl.Options{Timeout: timeout}, line); status != repl.ExitOK || time.Since(begin) < timeout {
				t.Errorf("`%s` took %v of virtual time: %s", line, time.Since(begin), said)
			}
		}
	})
}

// A transaction stays prepared while its home has no majority. Its keys then block a command, although their company responds.
func TestCommandsGiveUpOnAPreparedTransaction(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int; kv put t a 1")
		id := testcluster.Must[[]byte](t)(hex.DecodeString(testcluster.Must[*message.Directory](t)(l.conn.Directory(t.Context())).Table("t").ID))
		m := message.New(message.PREPARE)
		m.Address, m.Txn, m.Value = message.CompanyID(1).Base(), message.Txn{Client: message.ClientID{1}, Seq: 1}, message.MaxCompany
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: append(id, 0)}) // the table's marker, which a drop sets
		if err := testcluster.Must[*message.Message](t)(l.conn.RPC.AtAddress(t.Context(), m)).Err(); err != nil {
			t.Fatal(err)
		}
		if _, _, said := l.run(repl.Options{Timeout: time.Second}, "kv drop t"); !strings.Contains(said, "timed out while waiting for transactions on the keys to finish; some of the data may be gone") {
			t.Errorf("kv drop: %s", said)
		}
	})
}
