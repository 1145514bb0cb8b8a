package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// single is a heap on which runScript runs every line by itself.
type single struct{ api.Heap }

// counted counts what a shell asks of a heap.
type counted struct {
	*client.Heap
	changeGroups, refusals, readGroups, singles int

	after func() error // is called after a group of changes has been applied; an error stands for a lost reply
}

func (c *counted) ApplyTogether(ctx context.Context, changes []client.TxChange) ([]client.Applied, bool, error) {
	applied, refused, err := c.Heap.ApplyTogether(ctx, changes)
	if c.changeGroups++; refused {
		c.refusals++
	}
	if err == nil && c.after != nil {
		if err := c.after(); err != nil {
			return nil, false, err
		}
	}
	return applied, refused, err
}

func (c *counted) Transact(ctx context.Context, t client.Transaction) (client.Committed, []client.TxResult, error) {
	c.readGroups++
	return c.Heap.Transact(ctx, t)
}

func (c *counted) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	c.singles++
	return c.Heap.Write(ctx, p, a)
}

func (c *counted) Free(ctx context.Context, a message.Addr) error {
	c.singles++
	return c.Heap.Free(ctx, a)
}

func (c *counted) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	c.singles++
	return c.Heap.ReadAt(ctx, p, a)
}

func (c *counted) TablePut(ctx context.Context, table, key string, value []byte, when uint64) (client.TableRow, error) {
	c.singles++
	return c.Heap.TablePut(ctx, table, key, value, when)
}

func (c *counted) TableGet(ctx context.Context, table, key string) (client.TableRow, error) {
	c.singles++
	return c.Heap.TableGet(ctx, table, key)
}

// progress matches what the shell says about a slow cluster.
var progress = regexp.MustCompile(`(?m)^(note: waiting for .*|\w+: still running, .*)\n`)

// runScript runs a script, and returns its two outputs in the order in which they were written.
func runScript(ctx context.Context, o repl.Options, script string) (string, int) {
	var out bytes.Buffer
	w := &lockedWriter{w: &out}
	if o.Out, o.Err = w, w; o.Commands == nil {
		o.In = strings.NewReader(script)
	}
	if o.Timeout == 0 {
		o.Timeout = patience
	}
	_, o.Ungrouped = o.Heap.(single)
	status := repl.Run(ctx, o)
	return progress.ReplaceAllString(out.String(), ""), status
}

// mustRun runs a script that has to succeed.
func mustRun(t *testing.T, heap api.Heap, script string) string {
	t.Helper()
	out, status := runScript(t.Context(), repl.Options{Heap: heap}, script)
	if status != repl.ExitOK {
		t.Fatalf("status %d:\n%s", status, out)
	}
	return out
}

// repeat returns n lines. format may use the number of the line as %[1]d.
func repeat(n int, format string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(format, "%[1]d", strconv.Itoa(i)) + "\n")
	}
	return b.String()
}

const groupSetup = `m 4k
m 4k
m 4k as buffer
kv table any text any
kv table ints int int
kv table blobs text bytes
kv table hashed content any
`

// generator makes scripts with long runs of lines that can be grouped, and lines between them that cannot, or that fail.
type generator struct {
	*rand.Rand
	addresses []string
}

func (g generator) pick(all ...string) string { return all[g.IntN(len(all))] }

func (g generator) address() string {
	return fmt.Sprintf("%s+%d", g.pick(g.addresses...), g.IntN(40))
}

func (g generator) change() string {
	switch g.IntN(6) {
	case 0:
		return fmt.Sprintf("kv put any k%d %s", g.IntN(30), g.pick(`1`, `"text"`, `{"a": [1, 2]}`, `"./no such file"`, `2 # comment`, `'"x"'`))
	case 1:
		return fmt.Sprintf("kv put ints %d %d", g.IntN(30), g.IntN(3))
	case 2:
		return fmt.Sprintf("kv put blobs k%d %s", g.IntN(5), g.pick(`"aGVsbG8="`, `"AAEC"`, `""`))
	case 3:
		return fmt.Sprintf("w _+%d %d %s", g.IntN(8), 1+g.IntN(5), g.pick(`"quoted"`, "a; b # c", "héllo"))
	}
	return fmt.Sprintf("%s %s %d %08d", g.pick("w", "write"), g.address(), 1+g.IntN(8), g.IntN(1e8))
}

func (g generator) read() string {
	switch g.IntN(5) {
	case 0:
		return fmt.Sprintf("kv get any k%d", g.IntN(31))
	case 1:
		return fmt.Sprintf("kv get %s", g.pick("ints 1", "ints 02", "blobs k0", "blobs k1"))
	case 2:
		return fmt.Sprintf("r _+%d 8", g.IntN(8))
	}
	return fmt.Sprintf("r %s %s", g.address(), g.pick("1", "5", "40", "1 KiB"))
}

func (g generator) other() string {
	a := g.address()
	return g.pick("", "# comment", "m 64", "m 64\nf _\n"+repeat(20, "w _ 1 x")+"m 64", "echo between", "w buffer+3 2 ab", "r buffer 8", "r _ 2; r _ 3", "add _ 1",
		"kv rm any k1", "kv put any k2 --if 0 7", "kv put hashed 1", "kv count ints", "set errors stop", "set errors go-on", "set output json",
		"begin\n"+repeat(20, "w "+a+" 1 %[1]d")+g.pick("abort", "commit"), "alias put = kv put ints\nput 1 9",
		"w "+a+" 9 short", "w _+5000 1 x", "w 0x10 1 x", "r "+a+" 4k", "r _ 0", "kv put ints x 1", `kv put ints 1 "x"`, "kv put any k {", "kv put any k word",
		"kv put none k 1", "kv get none k", `kv get "" k`, "kv get ints x", "kv put hashed k 1", "kv get hashed 6", "nonsense", "w \x00", `r "_`)
}

// frees frees most of some allocations, with a few mistakes. The addresses of later allocations depend on it.
func (g generator) frees(allocated []string) (lines []string) {
	mistakes := g.IntN(3) == 0
	for _, i := range g.Perm(len(allocated))[2:] {
		if lines = append(lines, "f "+allocated[i]); mistakes && g.IntN(10) == 0 {
			lines = append(lines, g.pick("f "+allocated[i], "f "+allocated[0]+"+1", "f 0x10", "f", "w "+allocated[i]+" 1 x"))
		}
	}
	return append(lines, "name ls", "f "+allocated[0], "r "+allocated[1]+" 1")
}

func (g generator) script(allocated []string) string {
	lines := append(g.frees(allocated), "m 64")
	for range 5 {
		line, rare := g.change, []int{25, 100, 1000}[g.IntN(3)]
		if g.IntN(2) == 0 {
			line = g.read
		}
		for range []int{3, 17, 40, 60, 280}[g.IntN(5)] {
			if lines = append(lines, line()); g.IntN(rare) == 0 {
				lines = append(lines, g.other())
			}
		}
		lines = append(lines, g.other())
	}
	return strings.Join(append(lines, "history"), "\n")
}

// varying matches the numbers that differ between any two runs: times, log indexes and versions. It does not match 0.
var varying = regexp.MustCompile(`("ms":)[0-9.]+|("index":|"version":"?| @|at version )[1-9]\d*`)

var lastColumn, lastButOneColumn = regexp.MustCompile(`,[1-9]\d*$`), regexp.MustCompile(`,[1-9]\d*(,\d+)$`)

// varyingColumns blanks the same numbers in CSV, where each result is a header and a row.
func varyingColumns(out string) string {
	lines := strings.Split(out, "\n")
	for i, line := range lines[:len(lines)-1] {
		switch {
		case line == "address,size,index" || line == "key,value,version":
			lines[i+1] = lastColumn.ReplaceAllString(lines[i+1], ",")
		case line == "table,key,version,size":
			lines[i+1] = lastButOneColumn.ReplaceAllString(lines[i+1], ",$1")
		}
	}
	return strings.Join(lines, "\n")
}

func requireSame(t *testing.T, what, got, want string) {
	t.Helper()
	blank := func(s string) []string {
		return strings.Split(varyingColumns(varying.ReplaceAllString(s, "$1$2"))+"\n(end)", "\n")
	}
	a, b := blank(got), blank(want)
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			t.Fatalf("%s: line %d of the output is\n%s\nbut line by line it is\n%s", what, i+1, a[i], b[i])
		}
	}
}

func TestGroupsDoNotChangeWhatScriptsSee(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		var heaps [2]api.Heap
		var begin [2]repl.Begin
		var grouped *counted
		var addresses []string
		for i := range heaps {
			h := testcluster.New(t, 1, testcluster.Companies(3), func(s *message.Settings) { s.Replicas = 1 }).Dial(0).Heap
			if heaps[i] = (single{h}); i == 1 {
				grouped = &counted{Heap: h}
				heaps[i] = grouped
			}
			begin[i] = func(ctx context.Context) (repl.Transaction, error) { return h.Begin(ctx) }
			// Table IDs are random, so the clusters put a key into different companies. A company's first value takes space from its
			// allocations, so each gets one now, or the addresses would differ.
			mustRun(t, single{h}, "kv table first int int\n"+repeat(64, "kv put first %[1]d 1"))
			addresses = strings.Fields(mustRun(t, heaps[i], groupSetup))[:3]
		}
		state := "t\nkv ls any --values\nkv ls ints --values\nkv ls blobs --values\nr " + strings.Join(addresses, " 64\nr ") + " 64"
		for seed := range uint64(slow.Rounds(24)) {
			allocate := repeat(20, "m 1%[1]d0") + fmt.Sprint("m 8 as name", seed)
			allocated := mustRun(t, heaps[0], allocate)
			requireSame(t, fmt.Sprint("the allocations before seed ", seed), mustRun(t, heaps[1], allocate), allocated)
			script := generator{rand.New(rand.NewPCG(seed, 0)), addresses}.script(strings.Fields(allocated))
			var out, after [2]string
			var status [2]int
			for i, heap := range heaps {
				o := repl.Options{Heap: heap, Begin: begin[i], Output: []string{"table", "json", "csv"}[seed%3], StopOnError: seed%4 == 3}
				if seed%5 == 4 {
					o.Commands = []string{script}
				}
				out[i], status[i] = runScript(t.Context(), o, script)
				after[i], _ = runScript(t.Context(), repl.Options{Heap: heap, Output: "json"}, state)
			}
			requireSame(t, fmt.Sprint("seed ", seed), out[1], out[0])
			requireSame(t, fmt.Sprint("the state after seed ", seed), after[1], after[0])
			if status[0] != status[1] {
				t.Fatalf("seed %d: status %d, but line by line %d", seed, status[1], status[0])
			}
		}
		t.Logf("%d groups of changes, %d of them refused; %d groups of reads", grouped.changeGroups, grouped.refusals, grouped.readGroups)
		if grouped.changeGroups == grouped.refusals || grouped.refusals == 0 || grouped.readGroups == 0 {
			t.Error("the scripts did not cover all kinds of groups")
		}
	})
}

// lockedWriter takes the results and the messages of a shell, which may come from several goroutines.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
