package integration_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

func TestShellKillsByPower(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		for _, c := range [][2]string{
			{"kill 2 --power; revive 2", "node 2 lost power\n"},
			{"kill all --power", "all nodes lost power, restarted and caught up"},
			{"kill all --power --for 2m", "caught up in 12"},
			{"kill 2 --power --for 5s", "node 2 lost power for 5s"},
			{"kill all --power", "node 2 was already dead; run `revive 2` to start it"},
			{"kill all", "requires --power"},
			{"kill all --power --machine", "does not take --machine"},
			{"kill all --power --for nothing", "invalid duration"},
		} {
			if _, out, said := l.run(repl.Options{}, c[0]); !strings.Contains(out+said, c[1]) || strings.Contains(said, "for other nodes") {
				t.Errorf("%s: want %q in\n%s%s", c[0], c[1], out, said)
			}
		}
	})
}

// shellSlowLauncher needs 5 seconds to start a node.
type shellSlowLauncher struct{ *shellLauncher }

func (l shellSlowLauncher) Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error {
	time.Sleep(5 * time.Second)
	return l.shellLauncher.Revive(ctx, id, wipe, progress)
}

// A command whose nodes cannot catch up without others says so, once for each verdict. One whose nodes complete a majority does not.
func TestShellSaysWhatNodesWaitFor(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(2))
		for _, c := range []struct {
			line, says string
			times      int
		}{
			{"kill 0; kill 1; kill 2; revive 0", "revive: node 0 waits for other nodes: unavailable: companies 0,1,2 have no majority; revive 1 or 2", 1},
			{"kill all --power", "kill: the restarted nodes wait for other nodes: unavailable: ", 1},
			{"revive 1", "for other nodes", 0},
			{"revive 2", "for other nodes", 0},
			{"kill 2; slow 0 2 1ms; revive 2", "node 2 waits for other nodes: injected faults: slow 0 2 1ms", 1},
			{"heal; kill 2; disk slow 2 1ms; revive 2", "node 2 waits for disk writes: injected faults: disk slow 2 1ms", 1},
		} {
			var said shellBuffer
			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			repl.Run(ctx, repl.Options{Heap: l.conn.Heap, Control: shellSlowLauncher{l}, Commands: []string{c.line}, Out: io.Discard, Err: &said})
			cancel()
			if got := said.take(); strings.Count(got, c.says) != c.times {
				t.Errorf("%s: want %q %d times in\n%s", c.line, c.says, c.times, got)
			}
		}
	})
}
