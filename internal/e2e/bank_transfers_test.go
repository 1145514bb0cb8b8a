//go:build long

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// tellerVariable makes the test binary act as a teller. It holds the address of a node and the addresses of the accounts.
const tellerVariable = "DMALLOC_TELLER"

func init() { roles[tellerVariable] = teller }

// teller transfers money between accounts in sequential transactions, and prints a line for each commit. It exits when its input closes.
func teller(task string) int {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	words := strings.Fields(task)
	var accounts []message.Addr
	for _, w := range words[1:] {
		a, err := message.ParseAddr(w)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 2
		}
		accounts = append(accounts, a)
	}
	ctx := context.Background()
	c, err := client.Dial(ctx, words[0])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for {
		from := rand.IntN(len(accounts))
		to := (from + 1 + rand.IntN(len(accounts)-1)) % len(accounts)
		once, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := c.Atomically(once, func(tx *client.Tx) error {
			had, err := tx.Load(accounts[from])
			if err != nil {
				return err
			}
			n := rand.Uint64N(had + 1)
			return errors.Join(tx.Store(accounts[from], had-n), tx.Add(accounts[to], n))
		})
		cancel()
		if err == nil {
			fmt.Println("done")
		}
	}
}

// tellerProcess is a running teller process.
type tellerProcess struct {
	cmd *exec.Cmd
	in  io.Closer
	out *bufio.Scanner
}

func startTeller(t *testing.T, task string) *tellerProcess {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), tellerVariable+"="+task), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return &tellerProcess{cmd, in, bufio.NewScanner(out)}
}

// awaitCommit waits until the teller, or its replacement, commits a transaction.
func (d *tellerProcess) awaitCommit(t *testing.T) {
	t.Helper()
	if !d.out.Scan() {
		t.Fatal("a teller has ended by itself: ", d.out.Err())
	}
}

// kill ends the process wherever it is.
func (d *tellerProcess) kill() {
	_ = d.cmd.Process.Kill()
	_ = d.cmd.Wait()
	_ = d.in.Close()
}

// A bank whose accounts span several companies keeps its total while leaders are killed, links are cut, and clients are killed mid-commit.
// The cluster resolves the dead clients' transactions by itself.
func TestBankKeepsItsSum(t *testing.T) {
	t.Parallel()
	const deposit = 1 << 20
	l := start(t, "-n", "3", "--companies", "3", "--memory", "64MiB")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	nodes := l.do("nodes").Nodes
	c, err := client.Dial(ctx, nodes[0].Address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	task, accounts := nodes[1].Address, map[message.CompanyID]message.Addr{}
	for len(accounts) < len(nodes) {
		a, err := c.Malloc(ctx, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if id, _ := a.Address.Company(); accounts[id] == 0 {
			accounts[id] = a.Address
			task += " " + a.Address.String()
			if _, err := c.FetchAdd(ctx, a.Address, deposit); err != nil {
				t.Fatal(err)
			}
		}
	}
	count := func(when string) {
		t.Helper()
		var total uint64
		err := c.Atomically(ctx, func(tx *client.Tx) error {
			total = 0
			for _, a := range accounts {
				n, err := tx.Load(a)
				if err != nil {
					return err
				}
				total += n
			}
			return nil
		})
		if want := uint64(len(accounts)) * deposit; err != nil || total != want {
			t.Fatalf("%s: the total is %d, but %d was deposited (error: %v)", when, total, want, err)
		}
	}
	tellers := make([]*tellerProcess, 3)
	for i := range tellers {
		tellers[i] = startTeller(t, task)
		defer func() { tellers[i].kill() }()
	}
	for _, fault := range [][2]string{{"kill 0", "revive 0"}, {"partition 1|0,2", "heal"}, {"kill 2", "revive 2"}} {
		for _, line := range fault {
			l.must(line)
			for i := range tellers {
				tellers[i].awaitCommit(t)
				tellers[i].kill()
				count(line)
				tellers[i] = startTeller(t, task)
			}
		}
	}
	for _, d := range tellers {
		d.awaitCommit(t)
		d.kill()
	}
	for _, a := range accounts { // a plain change waits until no transaction is in its way
		if _, err := c.FetchAdd(ctx, a, 0); err != nil {
			t.Error(err)
		}
	}
	count("at the end")
	l.must("verify")
}
