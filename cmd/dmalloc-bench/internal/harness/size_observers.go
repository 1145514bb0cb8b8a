package harness

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/scale"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	writeInterval = 20 * time.Millisecond
	writeTimeout  = 5 * time.Second // the shell's default
	meterInterval = 50 * time.Millisecond
)

// steadyWriter is a client that writes alternately to an allocation and to a table, at a steady rate. Its errors and its slowest
// request show whether a step of the benchmark disturbs other clients.
type steadyWriter struct {
	conn *client.Conn
	at   message.Addr
}

func newSteadyWriter(ctx context.Context, address string) (*steadyWriter, error) {
	conn, err := client.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	a, err := conn.Malloc(ctx, 16)
	if err == nil {
		_, err = conn.MakeTable(ctx, message.Table{Name: "writer", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare the writer: %w", err), conn.Close())
	}
	return &steadyWriter{conn: conn, at: a.Address}, nil
}

// run writes until ctx ends. It lets the last request finish, because that may be the one that is stuck.
func (w *steadyWriter) run(ctx context.Context) (seen scale.Writer) {
	for {
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
		begin := time.Now()
		value := fmt.Append(nil, seen.Requests)
		var err error
		if seen.Requests%2 == 0 {
			_, err = w.conn.WriteAt(request, value, w.at)
		} else {
			key := fmt.Sprint("k", seen.Requests/2%64) // cycles through 64 keys
			_, err = w.conn.TablePut(request, "writer", key, value, client.AnyVersion)
		}
		cancel()

		seen.Longest = max(seen.Longest, time.Since(begin).Seconds())
		if err != nil {
			seen.Errors++
			seen.Error = cmp.Or(seen.Error, err.Error())
		}
		seen.Requests++

		if !wait.Sleep(ctx, writeInterval) {
			return seen
		}
	}
}

// meter adds the resource use of some processes to c, until stop is called. It calls pids at each reading, because processes may
// start and exit meanwhile.
func meter(ctx context.Context, pids func() []int, c *scale.Cost) (stop func()) {
	last := map[int]platform.Usage{}
	read := func(c *scale.Cost) {
		for _, pid := range pids() {
			now, err := platform.ProcessUsage(pid)
			if err != nil {
				continue // it has just exited
			}
			c.CPU += (now.CPU - last[pid].CPU).Seconds()
			c.Read += now.Read - last[pid].Read
			c.Written += now.Written - last[pid].Written
			c.Memory = max(c.Memory, now.Resident)
			last[pid] = now
		}
	}

	read(&scale.Cost{}) // earlier use does not count
	return bench.InBackground(ctx, func(ctx context.Context) {
		for running := true; running; {
			running = wait.Sleep(ctx, meterInterval)
			read(c) // also once after stop is called
		}
	})
}
